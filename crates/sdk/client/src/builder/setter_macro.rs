//! The setter macro and the range checks that all builders share.

use crate::error::ClientError;
use std::time::Duration;

/// Defines setters that each store their argument in one field of the builder.
macro_rules! setters {
    ($($(#[$doc:meta])* $name:ident($value:ident: $type:ty) => $($field:ident).+;)*) => {$(
        $(#[$doc])*
        pub fn $name(mut self, $value: $type) -> Self {
            self.$($field).+ = $value.into();
            self
        }
    )*};
}
pub(super) use setters;

/// Fails with `message` unless `is_valid`.
pub(super) fn require(is_valid: bool, message: &str) -> Result<(), ClientError> {
    if is_valid { Ok(()) } else { Err(ClientError::Misuse(message.to_owned())) }
}

/// Checks that each duration fits the protocol's 32-bit milliseconds and is at least `min_ms`.
pub(super) fn check_durations(
    min_ms: u128,
    durations: &[(&str, Duration)],
) -> Result<(), ClientError> {
    durations.iter().try_for_each(|(option, duration)| {
        let (ms, max) = (duration.as_millis(), i32::MAX);
        let is_valid = ms >= min_ms && i32::try_from(ms).is_ok();
        require(is_valid, &format!("`{option}` must be between {min_ms} and {max}, but is {ms}"))
    })
}

/// Checks that an ID is not blank.
pub(super) fn check_id(option: &str, id: Option<&str>) -> Result<(), ClientError> {
    require(id.is_none_or(|id| !id.trim().is_empty()), &format!("`{option}` must not be empty"))
}

/// Validates a consumer's fetch size and wait settings. The maximum wait must be shorter than
/// `request_timeout`, or every fetch from an idle topic would time out.
pub(super) fn check_fetch(
    (bytes_min, bytes_max): (i32, i32),
    wait_max: Duration,
    request_timeout: Duration,
) -> Result<(), ClientError> {
    require(bytes_max > 0, "`fetch.max.bytes` must be positive")?;
    let is_in_range = (0..=bytes_max).contains(&bytes_min);
    require(is_in_range, "`fetch.min.bytes` must be between 0 and `fetch.max.bytes`")?;
    require(wait_max < request_timeout, "`fetch.max.wait.ms` must be below `request.timeout.ms`")
}
