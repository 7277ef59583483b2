//! The temporary S3 credentials that a REST catalog sends with a table.

use std::collections::BTreeMap;

use keld_config::Secret;
use serde::Deserialize;

type Properties = BTreeMap<String, serde_json::Value>;

/// The fields of the catalog's `LoadTableResult` that can have credentials.
#[derive(Deserialize)]
struct LoadTableResponse {
    config: Option<Properties>,
    #[serde(rename = "storage-credentials")]
    storage_credentials: Option<Vec<StorageCredential>>,
}

#[derive(Deserialize)]
struct StorageCredential {
    prefix: String,
    config: Properties,
}

/// The access to the files of one table.
#[derive(Clone, PartialEq)]
pub(super) struct VendedCredentials {
    pub(super) key_id: String,
    pub(super) secret_key: Secret,
    pub(super) session_token: Option<Secret>,
    pub(super) region: Option<String>,
    pub(super) endpoint: Option<String>,
}

impl VendedCredentials {
    /// Finds the credentials for the table at `location` in the catalog's `response`. Those with the
    /// longest matching prefix take precedence over the table's `config`.
    pub(super) fn of_response(response: &[u8], location: &str) -> Option<Self> {
        let response: LoadTableResponse = serde_json::from_slice(response).ok()?;
        let directory = format!("{}/", location.trim_end_matches('/'));
        let scoped = response.storage_credentials.into_iter().flatten();
        let scoped = scoped.filter(|it| directory.starts_with(&it.prefix));
        let scoped =
            scoped.max_by_key(|it| it.prefix.len()).map(|it| it.config).unwrap_or_default();
        let general = response.config.unwrap_or_default();

        // A token belongs to one key, so both come from the same place.
        let keys = if scoped.contains_key("s3.access-key-id") { &scoped } else { &general };
        let secret = |name: &str| keys.get(name).and_then(|it| it.as_str());
        let setting =
            |name: &str| Some(scoped.get(name).or(general.get(name))?.as_str()?.to_owned());
        Some(Self {
            key_id: secret("s3.access-key-id")?.to_owned(),
            secret_key: secret("s3.secret-access-key")?.into(),
            session_token: secret("s3.session-token").map(Into::into),
            region: setting("s3.region").or_else(|| setting("client.region")),
            endpoint: setting("s3.endpoint"),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_longest_matching_prefix_takes_precedence_over_the_config() {
        let keys = |id: &str| json!({ "s3.access-key-id": id, "s3.secret-access-key": "s" });
        let scoped = ["s3://b", "s3://b/t/", "s3://b/t/x"];
        let scoped = scoped.map(|prefix| json!({ "prefix": prefix, "config": keys(prefix) }));
        let response = json!({ "config": keys("all"), "storage-credentials": scoped }).to_string();

        let key_id = |location| VendedCredentials::of_response(response.as_bytes(), location);
        let found = ["s3://b/t", "s3://b/u", "s3://c"].map(|it| key_id(it).expect("found").key_id);
        assert_eq!(found, ["s3://b/t/", "s3://b", "all"]);
        assert!(VendedCredentials::of_response(b"{}", "s3://b/t").is_none());
    }
}
