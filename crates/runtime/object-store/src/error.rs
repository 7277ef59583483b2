//! Errors of object stores, without the request URLs and XML that the library's errors contain.

use std::error::Error;

/// The maximum number of characters of an object store's error response that an error message
/// shows.
const DETAIL_CHARS_MAX: usize = 300;

/// The prefix of the `object_store` crate's error message for an HTTP error response.
pub(crate) const RESPONSE_PREFIX: &str = "Server returned non-2xx status code: ";

/// Substrings of an object store's error message that indicate rejected credentials. Token errors
/// are listed by name, because S3 reports them with HTTP 400.
const DENIED_REASONS: [&str; 6] = [
    "HTTP 401",
    "HTTP 403",
    ": ExpiredToken",
    ": InvalidToken",
    ": TokenRefreshRequired",
    "Permission denied (os error",
];

/// Substrings of an object store's error message that indicate a full disk or an exhausted quota.
const FULL_REASONS: [&str; 4] = ["HTTP 507", "QuotaExceeded", "No space left", "uota exceeded"];

/// The error codes of S3 and Azure for an object in an archive tier. S3's comes with HTTP 403.
const ARCHIVED_REASONS: [&str; 2] = ["InvalidObjectState", "BlobArchived"];

/// The reason why an object store cannot be opened, or why an operation on it failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StoreError {
    /// The object store's configuration is invalid. A retry cannot succeed.
    #[error("{0}")]
    Config(String),
    /// The object store rejected the credentials, or the credentials lack a required permission.
    #[error(
        "{location}: access denied ({reason}): check the credentials, and that they may list, get, put and delete objects"
    )]
    Denied {
        /// The absolute location of the object to which access was denied, such as
        /// `s3://bucket/key`.
        location: String,
        /// The HTTP status and error message that the object store returned.
        reason: String,
    },
    /// The object store has no space left, or its quota is exhausted.
    #[error("{location}: the store is full ({reason}): free space or raise the quota")]
    Full {
        /// The absolute location of the object that could not be written.
        location: String,
        /// The disk error, or the store's status and error message.
        reason: String,
    },
    /// The object store operation timed out. A write may still take effect.
    #[error("{location}: the request timed out")]
    Timeout {
        /// The absolute location of the object whose operation timed out, such as
        /// `s3://bucket/key`.
        location: String,
    },
    /// The object store operation failed for a reason other than invalid configuration, denied
    /// access, lack of space or a timeout. The caller may retry.
    #[error("{location}: {reason}")]
    Failed {
        /// The absolute location of the object whose operation failed, such as `s3://bucket/key`.
        location: String,
        /// The network or disk error, or the store's status and error message.
        reason: String,
    },
}

impl From<StoreError> for String {
    fn from(error: StoreError) -> Self {
        error.to_string()
    }
}

impl StoreError {
    /// Whether this error of `put_if_absent` can mean that the store has no conditional writes.
    /// S3-compatible servers refuse them with several statuses, and some file systems lack the hard
    /// links that they need.
    pub fn is_unsupported(&self) -> bool {
        let signs = [
            "HTTP 400",
            "HTTP 405",
            "HTTP 501",
            "not supported",
            "not permitted",
            "not implemented",
        ];
        matches!(self, Self::Failed { reason, .. } if signs.iter().any(|sign| reason.contains(sign)))
    }

    /// Whether the object exists, but is in an archive tier from which it cannot be read.
    pub fn is_archived(&self) -> bool {
        let is_sign = |reason: &str| ARCHIVED_REASONS.iter().any(|sign| reason.contains(sign));
        matches!(self, Self::Failed { reason, .. } if is_sign(reason))
    }

    pub(crate) fn no_version_listing(location: String) -> Self {
        Self::Failed { location, reason: "Keld lists object versions only on S3".to_owned() }
    }

    pub(crate) fn new(location: String, error: &object_store::Error) -> Self {
        let reason = reason(error);
        // Failed listings have no variant of their own, so the status decides.
        if FULL_REASONS.iter().any(|part| reason.contains(part)) {
            Self::Full { location, reason }
        } else if ARCHIVED_REASONS.iter().any(|part| reason.contains(part)) {
            let advice = "the object is archived: restore it, and remove the lifecycle rule";
            Self::Failed { location, reason: format!("{reason} ({advice})") }
        } else if DENIED_REASONS.iter().any(|part| reason.contains(part)) {
            Self::Denied { location, reason }
        } else {
            Self::Failed { location, reason }
        }
    }
}

/// Whether `error` means that the requested object does not exist, as opposed to its whole bucket.
pub(crate) fn is_missing_object(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::NotFound { .. })
        && !["NoSuchBucket", "ContainerNotFound"].iter().any(|code| reason(error).contains(code))
}

/// Describes the innermost cause of an object store error. An HTTP error response is shown as its
/// status, error code and message.
pub(crate) fn reason(error: &object_store::Error) -> String {
    let first: &(dyn Error + 'static) = error;
    let causes = std::iter::successors(Some(first), |&error| error.source());
    let text = causes.last().unwrap_or(first).to_string();
    let Some(response) = text.strip_prefix(RESPONSE_PREFIX) else {
        return text;
    };
    let (status, body) = response.split_once(": ").unwrap_or((response, ""));
    let parts = [Some(status), xml_element(body, "Code"), xml_element(body, "Message")];
    let detail = parts.into_iter().flatten().collect::<Vec<_>>().join(": ");
    let detail = detail.chars().filter(|letter| !letter.is_control()).take(DETAIL_CHARS_MAX);
    format!("HTTP {}", detail.collect::<String>())
}

/// The text of the first element `name` in `xml`, with its entities still escaped.
pub(crate) fn xml_element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}
