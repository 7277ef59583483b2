//! Named connection profiles. Each is a Kafka client properties file that Kafka's tools can also
//! read.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use keld_config::Properties;

use keld_ops::failure::{Failure, Outcome};
use keld_ops::files::properties;

/// The property that marks a production cluster. Kafka's clients ignore it.
pub(crate) const PRODUCTION: &str = "keld.production";

const ENDING: &str = "properties";

/// `$XDG_CONFIG_HOME/keld/profiles`, else `~/.config/keld/profiles`.
pub(crate) fn folder() -> Result<PathBuf, Failure> {
    let named = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let config = named("XDG_CONFIG_HOME").or_else(|| Some(named("HOME")?.join(".config")));
    let config = config.ok_or_else(|| {
        Failure::failed("profiles have no place").with_hint("set HOME, or XDG_CONFIG_HOME")
    })?;
    Ok(config.join("keld/profiles"))
}

fn path(folder: &Path, name: &str) -> Result<PathBuf, Failure> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_plain) {
        return Err(Failure::usage(format!(
            "`{name}` is no name of a profile: write letters, digits, -, _ and ."
        )));
    }
    Ok(folder.join(format!("{name}.{ENDING}")))
}

/// The names of all profiles.
pub(crate) fn names(folder: &Path) -> Result<Vec<String>, Failure> {
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(unreadable(folder, &error)),
    };
    let mut names = Vec::new();
    for entry in entries {
        let file = entry.map_err(|error| unreadable(folder, &error))?.path();
        if file.extension().is_some_and(|ending| ending == ENDING) {
            names.extend(file.file_stem().and_then(|name| name.to_str()).map(str::to_owned));
        }
    }
    names.sort();
    Ok(names)
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot read {}: {error}", path.display()))
}

/// The settings of a profile.
pub(crate) fn read(folder: &Path, name: &str) -> Result<Properties, Failure> {
    let file = path(folder, name)?;
    if file.exists() {
        return properties(file.to_str());
    }
    let known = names(folder)?;
    let hint = match keld_config::nearest(name, known.iter().map(String::as_str)) {
        Some(near) => format!("did you mean {near}?"),
        None if known.is_empty() => format!("make it: keld profile add {name} -b HOST:PORT"),
        None => format!("there are {}", known.join(", ")),
    };
    Err(Failure::failed(format!("there is no profile {name}")).with_hint(hint))
}

/// Writes a profile. A new file has mode 0600 because it may contain passwords.
pub(crate) fn write(folder: &Path, name: &str, settings: &Properties, replace: bool) -> Outcome {
    let file = path(folder, name)?;
    let wrong = |error: io::Error| {
        let failure = Failure::failed(format!("cannot write {}: {error}", file.display()));
        match error.kind() {
            io::ErrorKind::AlreadyExists => {
                Failure::failed(format!("profile {name} is there already"))
                    .with_hint("--replace writes it anew")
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
        text += &format!("{name}={}\n", value.replace('\\', "\\\\"));
    }
    options.open(&file).and_then(|mut file| file.write_all(text.as_bytes())).map_err(wrong)
}

pub(crate) fn remove(folder: &Path, name: &str) -> Outcome {
    read(folder, name)?;
    let file = path(folder, name)?;
    fs::remove_file(&file)
        .map_err(|error| Failure::failed(format!("cannot remove {}: {error}", file.display())))
}

/// Finds a production profile that has one of these bootstrap addresses.
pub(crate) fn of_production(folder: &Path, servers: &str) -> Option<String> {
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
    fn profiles_are_files_of_their_owner() {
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
        write(&folder, "prod", &prod, true).expect("written anew");
        assert_eq!(of_production(&folder, "B:2"), Some("prod".to_owned()));
        assert_eq!(of_production(&folder, "c:3"), None);
        let missing = read(&folder, "prdo").expect_err("missing");
        assert_eq!(missing.message(), "there is no profile prdo");
        for name in ["", "../x", ".x", "a b"] {
            assert!(read(&folder, name).is_err(), "{name}");
        }
        remove(&folder, "prod").expect("removed");
        assert!(remove(&folder, "prod").is_err());
    }
}
