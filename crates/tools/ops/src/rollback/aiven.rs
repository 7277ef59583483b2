//! Finds the options of Aiven's tiered storage plugin that an older release reads differently.
//!
//! A broker hides their values, and their prefix is configurable, so only the ends of names count.

use crate::node_settings::Settings;

/// The options of the stores that use the cloud's default identity if they have no key.
const CLOUD_STORES: [&str; 3] =
    ["storage.s3.bucket.name", "storage.azure.container.name", "storage.gcs.credentials.default"];

/// The options that give a key or name a source of credentials.
const CREDENTIALS: [&str; 9] = [
    "keld.remote.credentials",
    "keld.remote.credentials.file",
    "keld.remote.secret.access.key",
    "storage.aws.credentials.file",
    "storage.aws.credentials.provider.class",
    "storage.aws.secret.access.key",
    "storage.azure.account.key",
    "storage.gcs.credentials.json",
    "storage.gcs.credentials.path",
];

/// The names and values to look up in the scope `node state` of `additions.tsv`.
pub(super) fn states(settings: &Settings) -> Vec<(&'static str, &'static str)> {
    let has = |suffix: &str| settings.keys().any(|name| name.ends_with(suffix));
    let mut found = Vec::new();
    if has("keld.remote.location") || !has("remote.log.storage.manager.class.name") {
        return found;
    }

    if CLOUD_STORES.into_iter().any(has) && !CREDENTIALS.into_iter().any(has) {
        found.push(("Aiven configuration", "keyless"));
    }
    if has("storage.s3.storage.class") && !has("keld.remote.s3.storage.class") {
        found.push(("Aiven storage class", "set"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rollback::Release;

    #[test]
    fn a_bucket_without_credentials_is_an_obstacle() {
        let release: Release = "0.4".parse().unwrap();
        for (option, expected) in [
            ("rsm.config.storage.s3.region", true),
            ("rsm.config.storage.aws.secret.access.key", false),
            ("keld.remote.credentials", false),
            ("keld.remote.location", false),
        ] {
            let class = "remote.log.storage.manager.class.name";
            let names = [class, "rsm.config.storage.s3.bucket.name", option];
            let settings = Settings::from(names.map(|name| (name.to_owned(), String::new())));
            let has_remedy = |state: (&str, &str)| release.remedy("node state", state).is_some();
            assert_eq!(states(&settings).into_iter().any(has_remedy), expected, "{option}");
        }
    }
}
