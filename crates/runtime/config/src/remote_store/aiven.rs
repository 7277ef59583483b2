//! Translates the options of Aiven's tiered storage plugin to their `keld.remote.*` equivalents, so
//! that a Kafka broker's `server.properties` works unchanged.

use crate::error::ConfigError;
use crate::properties::Properties;
use crate::support_level::Warning;

/// The option that gives the object store's address. It takes precedence over the options of
/// Aiven's tiered storage plugin.
pub(crate) const LOCATION: &str = "keld.remote.location";

const CLASS_OPTION: &str = "remote.log.storage.manager.class.name";
const PLUGIN_CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";

/// A table that maps options of Aiven's tiered storage plugin to their `keld.remote.*` equivalents,
/// which are listed without that prefix.
type Synonyms = &'static [(&'static str, &'static str)];

const COMMON_SYNONYMS: Synonyms = &[("chunk.size", "cache.chunk.bytes")];
const S3_SYNONYMS: Synonyms = &[
    ("storage.s3.endpoint.url", "endpoint"),
    ("storage.s3.region", "region"),
    ("storage.s3.storage.class", "s3.storage.class"),
    ("storage.s3.api.call.timeout", "request.timeout.ms"),
    ("storage.s3.multipart.upload.part.size", "upload.part.bytes"),
    ("storage.aws.access.key.id", "access.key.id"),
    ("storage.aws.secret.access.key", "secret.access.key"),
    ("storage.aws.session.token", "session.token"),
    ("storage.aws.credentials.file", "credentials.file"),
];
const GCS_SYNONYMS: Synonyms = &[
    ("storage.gcs.endpoint.url", "endpoint"),
    ("storage.gcs.credentials.json", "secret.access.key"),
    ("storage.gcs.credentials.path", "credentials.file"),
];
const AZURE_SYNONYMS: Synonyms = &[
    ("storage.azure.endpoint.url", "endpoint"),
    ("storage.azure.account.name", "access.key.id"),
    ("storage.azure.account.key", "secret.access.key"),
];

/// The options of Aiven's tiered storage plugin that select a segment format or an authentication
/// method that Keld lacks. Each entry holds the option name, the only value that Keld accepts and
/// the explanation for the error.
const UNSUPPORTED: [(&str, &str, &str); 4] = [
    ("encryption.enabled", "false", "Keld cannot read or write encrypted segments"),
    ("segment.format", "kafka", "Keld stores segments only in Kafka's format"),
    ("storage.azure.connection.string", "", "use the account name and key"),
    (
        "storage.azure.sas.token",
        "",
        "use keld.remote.credentials=sas and keld.remote.credentials.file",
    ),
];

/// The options of Aiven's tiered storage plugin that have not been translated to Keld's yet,
/// without their prefix (`rsm.config.` by default).
struct PluginOptions {
    prefix: String,
    unread: Properties,
}

impl PluginOptions {
    fn take(&mut self, name: &str) -> Option<String> {
        let value = self.unread.remove(name)?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    fn require(&mut self, name: &str) -> Result<String, ConfigError> {
        self.take(name).ok_or_else(|| ConfigError::Missing { name: self.full_name(name) })
    }

    fn full_name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn refuse(&self, name: &str, value: &str, reason: &str) -> ConfigError {
        let (value, reason) = (value.to_owned(), reason.to_owned());
        ConfigError::Refused { name: self.full_name(name), value, reason }
    }
}

/// Translates the options of Aiven's tiered storage plugin in `given`. Returns a copy of `given`
/// with the equivalent `keld.remote.*` options added, and a warning for each plugin option that has
/// no effect. An explicit `keld.remote.*` option takes precedence.
pub(crate) fn translate(given: &Properties) -> Result<(Properties, Vec<Warning>), ConfigError> {
    let set = |name: &str| given.get(name).map(str::trim).filter(|value| !value.is_empty());
    let prefix = set("remote.log.storage.manager.impl.prefix").unwrap_or("rsm.config.");
    let mut plugin = PluginOptions { prefix: prefix.to_owned(), unread: Properties::new() };
    for (name, value) in given.iter() {
        if let Some(name) = name.strip_prefix(prefix) {
            plugin.unread.set(name, value);
        }
    }
    let mut translated = given.clone();
    let mut warnings = Vec::new();
    let mut warn = |name: String, reason: &str| {
        warnings.push(Warning { name, message: format!("has no effect: {reason}") });
    };
    let unused = match (set(LOCATION), set(CLASS_OPTION)) {
        (Some(_), class) => {
            let reason = "keld.remote.location names the store";
            if class.is_some() {
                warn(CLASS_OPTION.to_owned(), reason);
            }
            reason
        }
        (None, None) => "remote.log.storage.manager.class.name is not set",
        (None, Some(PLUGIN_CLASS)) => {
            let (location, synonyms) = backend(&mut plugin)?;
            translated.set(LOCATION, location);
            for (name, own) in COMMON_SYNONYMS.iter().chain(synonyms) {
                let own = format!("keld.remote.{own}");
                match (plugin.take(name), given.contains(&own)) {
                    (Some(_), true) => warn(plugin.full_name(name), &format!("{own} is set")),
                    (Some(value), false) => translated.set(own, value),
                    (None, _) => {}
                }
            }
            let role = credentials(&mut plugin)?.or(default_identity(&mut plugin, &translated)?);
            if let Some(role) = role
                && !given.contains("keld.remote.credentials")
            {
                translated.set("keld.remote.credentials", role);
            }
            "Keld has no such setting; docs/reference/configuration.md lists its keld.remote.* \
             options"
        }
        (None, Some(class)) => {
            return Err(ConfigError::Refused {
                name: CLASS_OPTION.to_owned(),
                value: class.to_owned(),
                reason: format!(
                    "Keld cannot load Java classes; set {LOCATION}, or use {PLUGIN_CLASS}, whose \
                     options and object layout are built in"
                ),
            });
        }
    };
    for (name, harmless, reason) in UNSUPPORTED {
        if let Some(value) = plugin.take(name).filter(|value| !value.eq_ignore_ascii_case(harmless))
        {
            let shown = if harmless.is_empty() { "[hidden]" } else { &value };
            return Err(plugin.refuse(name, shown, reason));
        }
    }
    for (name, _) in plugin.unread.iter() {
        warn(plugin.full_name(name), unused);
    }
    Ok((translated, warnings))
}

/// Translates the storage backend options of Aiven's tiered storage plugin into a
/// `keld.remote.location` value. Also returns the table that maps that backend's other options to
/// Keld's.
fn backend(plugin: &mut PluginOptions) -> Result<(String, Synonyms), ConfigError> {
    let class = plugin.require("storage.backend.class")?;
    let (scheme, root, synonyms) = match class.rsplit('.').next().unwrap_or_default() {
        "FileSystemStorage" => ("", "storage.root", &[][..]),
        "S3Storage" => ("s3://", "storage.s3.bucket.name", S3_SYNONYMS),
        "GcsStorage" => ("gs://", "storage.gcs.bucket.name", GCS_SYNONYMS),
        "AzureBlobStorage" => ("az://", "storage.azure.container.name", AZURE_SYNONYMS),
        _ => {
            let reason = "use S3Storage, GcsStorage, AzureBlobStorage or FileSystemStorage";
            return Err(plugin.refuse("storage.backend.class", &class, reason));
        }
    };
    let root = format!("{scheme}{}", plugin.require(root)?);
    let Some(prefix) = plugin.take("key.prefix") else { return Ok((root, synonyms)) };
    match prefix.strip_suffix('/') {
        Some(prefix) => Ok((format!("{}/{prefix}", root.trim_end_matches('/')), synonyms)),
        None => Err(plugin.refuse("key.prefix", &prefix, "the prefix must end with a slash")),
    }
}

/// Translates the AWS credentials provider that Aiven's tiered storage plugin is configured with
/// into a value of `keld.remote.credentials`.
fn credentials(plugin: &mut PluginOptions) -> Result<Option<&'static str>, ConfigError> {
    const OPTION: &str = "storage.aws.credentials.provider.class";
    let Some(class) = plugin.take(OPTION) else { return Ok(None) };
    Ok(Some(match class.rsplit('.').next().unwrap_or_default() {
        "InstanceProfileCredentialsProvider" => "instance-role",
        "WebIdentityTokenFileCredentialsProvider" => "web-identity",
        "ContainerCredentialsProvider" => "container",
        "DefaultCredentialsProvider" => "default-chain",
        "EnvironmentVariableCredentialsProvider" => "static",
        _ => return Err(plugin.refuse(OPTION, &class, "set keld.remote.credentials instead")),
    }))
}

/// The plugin uses the cloud's default identity for S3 and Azure if it has no key, and for Google
/// if `gcs.credentials.default` is set.
fn default_identity(
    plugin: &mut PluginOptions,
    translated: &Properties,
) -> Result<Option<&'static str>, ConfigError> {
    const GOOGLE_DEFAULT: &str = "storage.gcs.credentials.default";
    let keys = ["keld.remote.secret.access.key", "keld.remote.credentials.file"];
    if keys.iter().any(|name| translated.contains(name)) {
        return Ok(None);
    }

    let scheme = translated.get(LOCATION).and_then(|location| location.split_once("://"));
    let is_default = match scheme {
        Some(("s3" | "az", _)) => true,
        Some(("gs", _)) => match plugin.take(GOOGLE_DEFAULT) {
            Some(value) => value
                .to_lowercase()
                .parse()
                .map_err(|_| plugin.refuse(GOOGLE_DEFAULT, &value, "expected true or false"))?,
            None => false,
        },
        _directory => false,
    };
    Ok(is_default.then_some("default-chain"))
}
