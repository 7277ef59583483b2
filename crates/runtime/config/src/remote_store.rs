//! The address and credentials of the object store for tiered storage, from `keld.remote.*` or the
//! equivalent options of Aiven's plugin.

mod aiven;

use std::path::PathBuf;
use std::time::Duration;

pub(crate) use aiven::{LOCATION, translate as translate_aiven_options};

use crate::definition::Scope;
use crate::definitions_parser::definitions_of;
use crate::error::ConfigError;
use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::tls_sasl::Secret;

/// The kind of object store, with its bucket or directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RemoteBackend {
    /// A local or mounted directory.
    Directory(PathBuf),
    /// A bucket of Amazon S3 or a compatible server.
    S3(String),
    /// A bucket of Google Cloud Storage.
    Gcs(String),
    /// A container of Azure Blob Storage.
    Azure(String),
}

/// `keld.remote.credentials`: how the node authenticates to the object store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemoteCredentials {
    /// The node uses fixed access keys for the object store. It takes them from the `keld.remote.*`
    /// options, the credentials file or environment variables, in that order.
    Static,
    /// The node assumes the AWS role in `AWS_ROLE_ARN`, with the web identity token in the file
    /// that `AWS_WEB_IDENTITY_TOKEN_FILE` names.
    WebIdentity,
    /// The node gets its S3 credentials from the IAM role of the EC2 instance that it runs on.
    InstanceRole,
    /// The node gets its S3 credentials from the agent of Amazon ECS or of EKS Pod Identity.
    Container,
    /// The node uses the first credentials that its environment offers: keys, or else the identity
    /// of its workload or machine.
    DefaultChain,
    /// The node uses its workload identity on Google Cloud or Azure.
    WorkloadIdentity,
    /// The node uses the managed identity of the Azure machine that it runs on.
    ManagedIdentity,
    /// The node's secret is a shared access signature (SAS) of Azure instead of an account key.
    Sas,
}

impl RemoteCredentials {
    /// Whether `backend` can use credentials from this source.
    fn suits(self, backend: &RemoteBackend) -> bool {
        match self {
            Self::Static => true,
            Self::DefaultChain => !matches!(backend, RemoteBackend::Directory(_)),
            Self::WebIdentity | Self::InstanceRole | Self::Container => {
                matches!(backend, RemoteBackend::S3(_))
            }
            Self::WorkloadIdentity => {
                matches!(backend, RemoteBackend::Gcs(_) | RemoteBackend::Azure(_))
            }
            Self::ManagedIdentity | Self::Sas => matches!(backend, RemoteBackend::Azure(_)),
        }
    }
}

/// The `keld.remote.s3.*` options, which shape the requests to S3.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct S3RequestOptions {
    /// `keld.remote.s3.checksum.enable`: whether uploads carry a SHA-256 checksum header.
    pub sends_checksums: bool,
    /// `keld.remote.s3.kms.key.id`: the key for SSE-KMS.
    pub kms_key_id: Option<String>,
    /// `keld.remote.s3.storage.class`: the storage class of uploaded objects.
    pub storage_class: Option<String>,
    /// `keld.remote.s3.virtual.hosted.enable`: whether the bucket is part of the host name.
    pub is_virtual_hosted: bool,
}

impl S3RequestOptions {
    fn check(&self) -> Result<(), ConfigError> {
        if let Some(key) = &self.kms_key_id
            && !key.bytes().all(|byte| byte.is_ascii_graphic())
        {
            let reason = "expected a key ID, alias or ARN";
            return Err(ConfigError::value("keld.remote.s3.kms.key.id", key, reason));
        }

        let Some(class) = &self.storage_class else { return Ok(()) };
        let is_name = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
        let reason = match class.as_str() {
            "GLACIER" | "DEEP_ARCHIVE" => "archived objects cannot be read at once; use GLACIER_IR",
            name if name.bytes().all(is_name) => return Ok(()),
            _ => "expected a name in capitals, such as STANDARD_IA",
        };
        Err(ConfigError::value("keld.remote.s3.storage.class", class, reason))
    }
}

/// The settings for opening the object store of tiered storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteStoreOptions {
    /// The kind of object store, with its bucket or directory, from `keld.remote.location`.
    pub backend: RemoteBackend,
    /// The key prefix within the bucket, without a slash at either end.
    pub prefix: String,
    /// `keld.remote.endpoint`: the object store's URL. `None` selects the cloud provider's standard
    /// URL.
    pub endpoint: Option<String>,
    /// `keld.remote.region`: the region for which S3 requests are signed.
    pub region: Option<String>,
    /// `keld.remote.credentials`: the source of the credentials.
    pub credentials: RemoteCredentials,
    /// `keld.remote.credentials.endpoint`: the URL of the token service or metadata service that
    /// issues temporary credentials, if it is not the cloud provider's standard one.
    pub credentials_endpoint: Option<String>,
    /// `keld.remote.credentials.file`: a file that holds the object store's access keys.
    pub credentials_file: Option<PathBuf>,
    /// `keld.remote.access.key.id`: the S3 key ID or the Azure account name.
    pub access_key_id: Option<String>,
    /// `keld.remote.secret.access.key`: the S3 secret key, Azure account key or Google key JSON.
    pub secret_key: Option<Secret>,
    /// `keld.remote.session.token`: the token of temporary S3 credentials.
    pub session_token: Option<Secret>,
    /// `keld.remote.ssl.truststore.location`: the CA certificates to trust, as PEM.
    pub truststore: Option<PathBuf>,
    /// `keld.remote.request.timeout.ms`: the timeout of each request to the object store.
    pub timeout: Duration,
    /// The options that only S3 has.
    pub s3: S3RequestOptions,
}

impl RemoteStoreOptions {
    /// Reads the object store's settings from a broker's configuration. Returns `None` if it
    /// configures no object store.
    pub fn from_properties(given: &Properties) -> Result<Option<Self>, ConfigError> {
        Self::new(&parse_remote_options(&translate_aiven_options(given)?.0)?)
    }

    pub(crate) fn new(parsed: &Parsed) -> Result<Option<Self>, ConfigError> {
        let text = |name: &str| {
            parsed.text_or_null(name).filter(|text| !text.is_empty()).map(str::to_owned)
        };
        let secret = |name: &str| {
            parsed.secret(name).map(str::trim).filter(|text| !text.is_empty()).map(Secret::from)
        };
        let Some(location) = text(LOCATION) else { return Ok(None) };
        let (backend, prefix) = parse_location(&location)?;
        let timeout_ms = parsed.int("keld.remote.request.timeout.ms");
        let options = Self {
            backend,
            prefix,
            endpoint: text("keld.remote.endpoint"),
            region: text("keld.remote.region"),
            credentials: match parsed.text("keld.remote.credentials") {
                "web-identity" => RemoteCredentials::WebIdentity,
                "instance-role" => RemoteCredentials::InstanceRole,
                "container" => RemoteCredentials::Container,
                "default-chain" => RemoteCredentials::DefaultChain,
                "workload-identity" => RemoteCredentials::WorkloadIdentity,
                "managed-identity" => RemoteCredentials::ManagedIdentity,
                "sas" => RemoteCredentials::Sas,
                _ => RemoteCredentials::Static,
            },
            credentials_endpoint: text("keld.remote.credentials.endpoint"),
            credentials_file: text("keld.remote.credentials.file").map(PathBuf::from),
            access_key_id: text("keld.remote.access.key.id"),
            secret_key: secret("keld.remote.secret.access.key"),
            session_token: secret("keld.remote.session.token"),
            truststore: text("keld.remote.ssl.truststore.location").map(PathBuf::from),
            timeout: Duration::from_millis(timeout_ms.unsigned_abs().into()),
            s3: S3RequestOptions {
                sends_checksums: parsed.boolean("keld.remote.s3.checksum.enable"),
                kms_key_id: text("keld.remote.s3.kms.key.id"),
                storage_class: text("keld.remote.s3.storage.class"),
                is_virtual_hosted: parsed.boolean("keld.remote.s3.virtual.hosted.enable"),
            },
        };
        options.check()?;
        options.s3.check()?;
        Ok(Some(options))
    }

    /// Returns the object store's address in the format of `keld.remote.location`. It contains no
    /// secret.
    pub fn location(&self) -> String {
        let root = match &self.backend {
            RemoteBackend::Directory(path) => path.display().to_string(),
            RemoteBackend::S3(bucket) => format!("s3://{bucket}"),
            RemoteBackend::Gcs(bucket) => format!("gs://{bucket}"),
            RemoteBackend::Azure(container) => format!("az://{container}"),
        };
        if self.prefix.is_empty() { root } else { format!("{root}/{}", self.prefix) }
    }

    /// Validates the object store's endpoint URLs. Also rejects any option that is set but that the
    /// chosen kind of store or source of credentials would ignore.
    fn check(&self) -> Result<(), ConfigError> {
        for (name, url) in [
            ("keld.remote.endpoint", &self.endpoint),
            ("keld.remote.credentials.endpoint", &self.credentials_endpoint),
        ] {
            let Some(url) = url else { continue };
            check_no_credentials(name, url)?;
            if !url.starts_with("http://") && !url.starts_with("https://") {
                return Err(ConfigError::value(name, url, "expected an http:// or https:// URL"));
            }
        }
        let is_s3 = matches!(self.backend, RemoteBackend::S3(_));
        let is_azure = matches!(self.backend, RemoteBackend::Azure(_));
        let is_cloud = !matches!(self.backend, RemoteBackend::Directory(_));
        let is_static =
            matches!(self.credentials, RemoteCredentials::Static | RemoteCredentials::Sas);
        let has_file = self.credentials_file.is_some();
        let has_secret = self.secret_key.is_some();
        let uses_key_id = is_azure || (is_s3 && has_secret);
        for (name, is_set, is_used) in [
            ("credentials", true, self.credentials.suits(&self.backend)),
            ("endpoint", self.endpoint.is_some(), is_cloud),
            ("region", self.region.is_some(), is_s3),
            ("s3.checksum.enable", self.s3.sends_checksums, is_s3),
            ("s3.kms.key.id", self.s3.kms_key_id.is_some(), is_s3),
            ("s3.storage.class", self.s3.storage_class.is_some(), is_s3),
            ("s3.virtual.hosted.enable", self.s3.is_virtual_hosted, is_s3),
            ("ssl.truststore.location", self.truststore.is_some(), is_cloud),
            ("credentials.endpoint", self.credentials_endpoint.is_some(), !is_static),
            ("credentials.file", has_file, is_cloud && is_static && !has_secret),
            ("secret.access.key", has_secret, is_cloud && is_static),
            ("access.key.id", self.access_key_id.is_some(), uses_key_id),
            ("session.token", self.session_token.is_some(), is_s3 && has_secret),
        ] {
            if !is_set || is_used {
                continue;
            }
            let reason = match name {
                "credentials.file" if has_secret => "keld.remote.secret.access.key is set too",
                "credentials" => "that source of credentials is for another kind of store",
                "credentials.endpoint" => "keld.remote.credentials is static or sas",
                "credentials.file" | "secret.access.key" if !is_static => {
                    "keld.remote.credentials selects a role"
                }
                "access.key.id" | "session.token" if is_s3 => {
                    "keld.remote.secret.access.key is not set"
                }
                _ if is_s3 => "keld.remote.credentials selects a role",
                _ => "this kind of store does not use it",
            };
            return Err(ConfigError::Invalid(format!(
                "keld.remote.{name} would have no effect on {}, because {reason}; remove it or \
                 correct the other option",
                self.location()
            )));
        }
        if is_s3 && has_secret && self.access_key_id.is_none() {
            return Err(ConfigError::Invalid(
                "keld.remote.secret.access.key needs keld.remote.access.key.id".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Parses the `keld.remote.*` options of `given`.
pub(crate) fn parse_remote_options(given: &Properties) -> Result<Parsed, ConfigError> {
    let rows = definitions_of(Scope::Broker).filter(|row| row.name.starts_with("keld.remote."));
    Parsed::of(rows, given.as_map())
}

/// Rejects `url`, the value of the option `name`, if it contains a user, a password or a query. The
/// error hides the URL, since it may hold a secret.
fn check_no_credentials(name: &str, url: &str) -> Result<(), ConfigError> {
    if !url.contains(['@', '?']) {
        return Ok(());
    }
    let advice = "the URL must have no credentials and no query; use keld.remote.access.key.id \
                  and keld.remote.secret.access.key";
    Err(ConfigError::value(name, "[hidden]", advice))
}

fn parse_location(location: &str) -> Result<(RemoteBackend, String), ConfigError> {
    let invalid = |reason: &str| Err(ConfigError::value(LOCATION, location, reason));
    let forms = "expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a \
                 directory";
    let directory = |path: &str| Ok((RemoteBackend::Directory(path.into()), String::new()));
    let Some((scheme, rest)) = location.split_once("://") else {
        // A mistyped URL such as `s3:/bucket` must not become a local directory.
        let first = location.split('/').next().unwrap_or_default();
        return if first.contains(':') { invalid(forms) } else { directory(location) };
    };
    let scheme = scheme.to_ascii_lowercase();
    if scheme == "file" && rest.starts_with('/') {
        return directory(rest);
    }
    check_no_credentials(LOCATION, location)?;
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let backend = match scheme.as_str() {
        "s3" | "s3a" => RemoteBackend::S3(bucket.to_owned()),
        "gs" => RemoteBackend::Gcs(bucket.to_owned()),
        "az" => RemoteBackend::Azure(bucket.to_owned()),
        "http" | "https" => {
            return invalid(&format!("{forms}; a server's URL goes in keld.remote.endpoint"));
        }
        _ => return invalid(forms),
    };
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if bucket.is_empty() || !bucket.bytes().all(is_name) {
        return invalid("the bucket name must consist of letters, digits, '.', '-' and '_'");
    }
    let prefix = prefix.trim_end_matches('/');
    let is_bad = |part: &str| matches!(part, "" | "." | "..") || part.contains(char::is_control);
    if !prefix.is_empty() && prefix.split('/').any(is_bad) {
        return invalid("the prefix has an empty part, '.', '..' or a control character");
    }
    Ok((backend, prefix.to_owned()))
}
