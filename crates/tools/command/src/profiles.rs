//! Named connection profiles. Each is a Kafka client properties file that Kafka's tools can also
//! read.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use keld_config::Properties;

use crate::command_error::{Failure, Outcome};
use crate::input_files::properties;
use crate::text_formatting::properties_value;

/// The property that marks a production cluster. Kafka's clients ignore it.
pub const PRODUCTION: &str = "keld.production";

const EXTENSION: &str = "properties";

/// Returns the directory of connection profiles: `$XDG_CONFIG_HOME/keld/profiles`, or else
/// `~/.config/keld/profiles`.
pub fn folder() -> Result<PathBuf, Failure> {
    let named = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let config = named("XDG_CONFIG_HOME").or_else(|| Some(named("HOME")?.join(".config")));
    let config = config.ok_or_else(|| {
        Failure::failed("cannot find the profile directory")
            .with_hint("set HOME or XDG_CONFIG_HOME")
    })?;
    Ok(config.join("keld/profiles"))
}

fn path(folder: &Path, name: &str) -> Result<PathBuf, Failure> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_plain) {
        return Err(Failure::usage(format!(
            "`{name}` is not a valid profile name: use letters, digits, -, _ and ."
        )));
    }
    Ok(folder.join(format!("{name}.{EXTENSION}")))
}

/// Returns the names of all connection profiles in the directory `folder`.
pub fn names(folder: &Path) -> Result<Vec<String>, Failure> {
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(unreadable(folder, &error)),
    };
    let mut names = Vec::new();
    for entry in entries {
        let file = entry.map_err(|error| unreadable(folder, &error))?.path();
        if file.extension().is_some_and(|extension| extension == EXTENSION) {
            names.extend(file.file_stem().and_then(|name| name.to_str()).map(str::to_owned));
        }
    }
    names.sort();
    Ok(names)
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot read {}: {error}", path.display()))
}

/// Reads the client properties of the connection profile `name`.
pub fn read(folder: &Path, name: &str) -> Result<Properties, Failure> {
    let file = path(folder, name)?;
    if file.exists() {
        return properties(file.to_str());
    }
    let known = names(folder)?;
    let hint = match keld_config::nearest(name, known.iter().map(String::as_str)) {
        Some(near) => format!("did you mean {near}?"),
        None if known.is_empty() => format!("create it: keld profile add {name} -b HOST:PORT"),
        None => format!("known profiles: {}", known.join(", ")),
    };
    Err(Failure::failed(format!("profile {name} does not exist")).with_hint(hint))
}

/// Renames librdkafka's `metadata.broker.list` to `bootstrap.servers`, which takes precedence.
pub fn rename_broker_list(settings: &mut Properties) {
    if let Some(servers) = settings.remove("metadata.broker.list")
        && !settings.contains("bootstrap.servers")
    {
        settings.set("bootstrap.servers", servers);
    }
}

/// Makes the file paths in `settings` absolute, so that a profile works in any directory.
pub fn make_paths_absolute(settings: &mut Properties) -> Outcome {
    let mut absolute = Vec::new();
    for (name, value) in settings.iter() {
        let (scheme, path) = match value.trim().strip_prefix("file://") {
            Some(path) if name.ends_with(".url") => ("file://", path),
            _ if name.ends_with(".location") || name == "sasl.kerberos.keytab" => {
                ("", value.trim())
            }
            _ => continue,
        };
        // librdkafka reads `ssl.ca.location=probe` as "search the system's directories".
        if path.is_empty()
            || Path::new(path).is_absolute()
            || (name, path) == ("ssl.ca.location", "probe")
        {
            continue;
        }
        let invalid = |reason: &dyn std::fmt::Display| {
            Failure::failed(format!("{name}: cannot make {path} absolute: {reason}"))
        };
        let path = std::path::absolute(path).map_err(|error| invalid(&error))?;
        let path = path.to_str().ok_or_else(|| invalid(&"the current directory is not UTF-8"))?;
        absolute.push((name.to_owned(), format!("{scheme}{path}")));
    }
    for (name, value) in absolute {
        settings.set(name, value);
    }
    Ok(())
}

/// Writes a profile. A new file has mode 0600 because it may contain passwords.
pub fn write(folder: &Path, name: &str, settings: &Properties, replace: bool) -> Outcome {
    let file = path(folder, name)?;
    let wrong = |error: io::Error| {
        let failure = Failure::failed(format!("cannot write {}: {error}", file.display()));
        match error.kind() {
            io::ErrorKind::AlreadyExists => {
                Failure::failed(format!("profile {name} already exists"))
                    .with_hint("add --replace to overwrite it")
            }
            _ => failure,
        }
    };
    fs::create_dir_all(folder).map_err(wrong)?;
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    let options =
        if replace { options.create(true).truncate(true) } else { options.create_new(true) };
    let mut text = String::new();
    for (name, value) in settings.iter() {
        text += &format!("{name}={}\n", properties_value(value));
    }
    options.open(&file).and_then(|mut file| file.write_all(text.as_bytes())).map_err(wrong)
}

/// Deletes the profile `name`.
pub fn remove(folder: &Path, name: &str) -> Outcome {
    read(folder, name)?;
    let file = path(folder, name)?;
    fs::remove_file(&file)
        .map_err(|error| Failure::failed(format!("cannot remove {}: {error}", file.display())))
}

/// Returns the name of a connection profile that is marked as production and has one of the
/// bootstrap addresses in `servers`.
pub fn of_production(folder: &Path, servers: &str) -> Option<String> {
    let list = |servers: &str| -> Vec<String> {
        servers.split(',').map(|server| server.trim().to_lowercase()).collect()
    };
    let meant = list(servers);
    names(folder).ok()?.into_iter().find(|name| {
        // An unreadable profile is reported only when it is selected.
        read(folder, name).is_ok_and(|settings| {
            let known = list(settings.get("bootstrap.servers").unwrap_or_default());
            settings.get(PRODUCTION) == Some("true") && known.iter().any(|one| meant.contains(one))
        })
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn relative_paths_become_absolute() {
        let here = std::env::current_dir().expect("a current directory").display().to_string();
        for (name, given, stored) in [
            ("ssl.truststore.location", "certs/ca.pem", format!("{here}/certs/ca.pem")),
            ("ssl.keystore.location", "/etc/node.pem", "/etc/node.pem".to_owned()),
            ("ssl.keystore.location", "", String::new()),
            ("ssl.ca.location", "probe", "probe".to_owned()),
            ("sasl.kerberos.keytab", "anna.keytab", format!("{here}/anna.keytab")),
            ("sasl.oauthbearer.token.endpoint.url", "file://token", format!("file://{here}/token")),
            ("client.id", "certs/ca.pem", "certs/ca.pem".to_owned()),
        ] {
            let mut settings: Properties = [(name, given)].into_iter().collect();
            make_paths_absolute(&mut settings).expect("valid");
            assert_eq!(settings.get(name), Some(&*stored), "{name}={given}");
        }
    }

    #[test]
    fn a_kcat_broker_list_is_the_address() {
        for text in ["metadata.broker.list=a:1", "metadata.broker.list=b:2\nbootstrap.servers=a:1"]
        {
            let mut settings = Properties::parse(text).expect("syntax");
            rename_broker_list(&mut settings);
            assert_eq!(settings.iter().collect::<Vec<_>>(), [("bootstrap.servers", "a:1")]);
        }
    }

    #[test]
    fn values_read_back_unchanged() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let settings: Properties = [
            (
                "ssl.keystore.key",
                "-----BEGIN PRIVATE KEY-----\r\nAAAA\n-----END PRIVATE KEY-----\n",
            ),
            ("sasl.password", "  a\tb\\"),
        ]
        .into_iter()
        .collect();
        write(dir.path(), "tls", &settings, false).expect("written");
        assert_eq!(read(dir.path(), "tls").expect("there"), settings);
    }

    #[test]
    fn profiles_are_private_files() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let folder = dir.path().join("profiles");
        assert_eq!(names(&folder).expect("none"), [""; 0]);
        let prod: Properties =
            [("bootstrap.servers", "a:1, b:2"), (PRODUCTION, "true"), ("sasl.jaas.config", "a\\b")]
                .into_iter()
                .collect();
        write(&folder, "prod", &prod, false).expect("written");
        assert_eq!(read(&folder, "prod").expect("there"), prod);
        let mode =
            fs::metadata(folder.join("prod.properties")).expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert!(write(&folder, "prod", &prod, false).is_err());
        write(&folder, "prod", &prod, true).expect("replaced");
        assert_eq!(of_production(&folder, "B:2"), Some("prod".to_owned()));
        assert_eq!(of_production(&folder, "c:3"), None);
        let missing = read(&folder, "prdo").expect_err("missing");
        assert_eq!(missing.message(), "profile prdo does not exist");
        for name in ["", "../x", ".x", "a b"] {
            assert!(read(&folder, name).is_err(), "{name}");
        }
        remove(&folder, "prod").expect("removed");
        assert!(remove(&folder, "prod").is_err());
    }
}
