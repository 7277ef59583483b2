//! The API versions that a server advertises.

use crate::{ApiKey, VersionRange};

impl ApiKey {
    /// Returns the versions of this API to list in an ApiVersions response, if the broker supports
    /// the API fully.
    ///
    /// An unstable latest version is included only with `unstable`
    /// (`unstable.api.versions.enable`). Produce is advertised from version 0 although only 3 and
    /// later are supported, because librdkafka otherwise disables compression (KAFKA-18659).
    pub const fn advertised_versions(self, unstable: bool) -> VersionRange {
        let versions = self.versions();
        let max = if self.latest_version_unstable() && !unstable {
            versions.max - 1
        } else {
            versions.max
        };
        let min = if matches!(self, Self::Produce) { 0 } else { versions.min };
        VersionRange::new(min, max)
    }
}
