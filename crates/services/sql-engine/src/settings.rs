//! The settings of a session, for `SET` and `SHOW`.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_config::Edition;

use crate::types::UTC;
use crate::{ErrorKind, Result, Semantics, time_zone};

/// The PostgreSQL version that the server reports. Clients choose their catalog queries by it.
pub const SERVER_VERSION: &str = "16.0";

/// PostgreSQL settings that drivers read or set, with the only values that Keld implements. `SET`
/// accepts the value and the listed other spellings.
const FIXED: &[(&str, &str, &[&str])] = &[
    ("bytea_output", "hex", &[]),
    ("client_encoding", "UTF8", &["utf-8", "unicode"]),
    ("datestyle", "ISO, MDY", &["iso", "iso, ymd"]),
    ("integer_datetimes", "on", &[]),
    ("intervalstyle", "postgres", &[]),
    ("max_identifier_length", "249", &[]),
    ("search_path", "public", &["$user, public", "pg_catalog"]),
    ("server_encoding", "UTF8", &[]),
    ("server_version", SERVER_VERSION, &[]),
    ("server_version_num", "160000", &[]),
    ("standard_conforming_strings", "on", &[]),
    ("transaction_isolation", "read committed", &[]),
];

/// PostgreSQL settings that cannot change a result. Floats are always printed exactly.
const INFORMATIONAL: &[&str] = &["application_name", "client_min_messages", "extra_float_digits"];

/// The settings of a session.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Settings {
    /// `bad_records = 'skip'`: records that cannot be decoded are counted instead of failing the
    /// query.
    pub skip_bad_records: bool,
    /// `lost_records = 'accept'`: `latest()` and `as_of()` use the records that a topic has, even if
    /// they are known to give other rows than all its records would.
    pub accepts_lost_records: bool,
    /// `pushdown = off`: scans read and decode everything.
    pub disable_pushdown: bool,
    /// `source_types = off`: the fields of change events and of Connect's envelope have the types of
    /// their JSON.
    source_types: Option<bool>,
    /// The rules that `postgres_types` has chosen.
    pub semantics: Option<Semantics>,
    /// The longest run time of a statement. `SET statement_timeout` cannot exceed it.
    pub timeout_max: Option<Duration>,
    /// Whether a `REPEATABLE READ` transaction block is open.
    pub(crate) is_repeatable: bool,
    /// Whether the transaction block is `READ ONLY`, if one is open.
    pub(crate) is_block_read_only: Option<bool>,
    /// `default_transaction_read_only`.
    pub(crate) is_read_only: bool,
    timeout: Option<Duration>,
    /// `None` until it is set, which means UTC.
    time_zone: Option<String>,
    informational: BTreeMap<String, String>,
}

impl Settings {
    /// The run time after which a statement fails.
    pub fn timeout(&self) -> Option<Duration> {
        self.timeout.into_iter().chain(self.timeout_max).min()
    }

    /// The session's time zone, as Arrow names it.
    pub fn time_zone(&self) -> &str {
        self.time_zone.as_deref().unwrap_or(UTC)
    }

    pub(crate) fn has_source_types(&self) -> bool {
        self.source_types.unwrap_or(true)
    }

    /// Whether a transaction block is open.
    pub fn is_in_block(&self) -> bool {
        self.is_block_read_only.is_some()
    }

    /// Whether the client has promised not to write.
    pub fn forbids_writes(&self) -> bool {
        self.is_block_read_only.unwrap_or(self.is_read_only)
    }

    /// The rules by which the session's queries and new views are evaluated.
    pub fn semantics(&self) -> Semantics {
        self.semantics.unwrap_or(Semantics::V7)
    }

    fn has_postgres_types(&self) -> bool {
        self.semantics() >= Semantics::V6
    }

    /// These settings, with the `postgres_types`, `source_types` and time zone of `defaults` where
    /// `SET` has chosen none.
    #[must_use]
    pub fn with_default_types(&self, defaults: &Self) -> Self {
        Self {
            semantics: self.semantics.or(defaults.semantics),
            time_zone: self.time_zone.clone().or(defaults.time_zone.clone()),
            source_types: self.source_types.or(defaults.source_types),
            ..self.clone()
        }
    }

    /// Applies `SET name = value`. `None` restores the default, also of `all`.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        let lowercase = value.map(str::to_lowercase);
        let expected = |what: &str| ErrorKind::Invalid.error(format!("{name} must be {what}"));
        let switch = || match lowercase.as_deref() {
            None => Ok(None),
            Some("on" | "true") => Ok(Some(true)),
            Some("off" | "false") => Ok(Some(false)),
            Some(_) => Err(expected("on or off")),
        };
        match (name, lowercase.as_deref()) {
            ("all", None) => {
                let Self { timeout_max, is_repeatable, is_block_read_only, .. } = *self;
                *self = Self { timeout_max, is_repeatable, is_block_read_only, ..Self::default() };
            }
            ("bad_records", None | Some("fail")) => self.skip_bad_records = false,
            ("bad_records", Some("skip")) => self.skip_bad_records = true,
            ("bad_records", _) => return Err(expected("'fail' or 'skip'")),
            ("lost_records", None | Some("fail")) => self.accepts_lost_records = false,
            ("lost_records", Some("accept")) => self.accepts_lost_records = true,
            ("lost_records", _) => return Err(expected("'fail' or 'accept'")),
            ("edition", _) => {
                let edition = value.map(str::parse::<Edition>).transpose();
                edition.map_err(|it| ErrorKind::Invalid.error(it.to_string()))?;
            }
            ("default_transaction_read_only", _) => self.is_read_only = switch()? == Some(true),
            ("transaction_read_only", _) => {
                self.is_block_read_only = self.is_block_read_only.and(Some(switch()? == Some(true)))
            }
            ("postgres_types", _) => {
                self.semantics =
                    switch()?.map(|is_on| if is_on { Semantics::V7 } else { Semantics::V5 });
            }
            ("pushdown", _) => self.disable_pushdown = switch()? == Some(false),
            ("source_types", _) => self.source_types = switch()?,
            ("type_fallback", _) if switch()? != Some(true) => {}
            ("type_fallback", _) => {
                return Err(ErrorKind::Unsupported
                    .error("type_fallback can only be off")
                    .with_hint(
                        "to read times as numbers and decimals as text, run SET source_types = off",
                    ));
            }
            ("timezone", _) => {
                let zone = value.map(time_zone::parse).transpose()?;
                self.time_zone = zone.map(|it| it.unwrap_or_else(|| UTC.to_owned()));
            }
            ("statement_timeout", None | Some("0")) => self.timeout = None,
            ("statement_timeout", Some(text)) => {
                let millis = text.parse().ok().or_else(|| crate::windows::interval_ms(text).ok());
                let millis = millis.and_then(|millis| u64::try_from(millis).ok());
                let timeout = millis.map(Duration::from_millis);
                let timeout = timeout.ok_or_else(|| expected("milliseconds, or like '30s'"))?;
                if let Some(max) = self.timeout_max.filter(|max| timeout > *max) {
                    return Err(expected(&format!("at most --timeout, {} s", max.as_secs())));
                }
                self.timeout = Some(timeout).filter(|timeout| !timeout.is_zero());
            }
            _ if INFORMATIONAL.contains(&name) => {
                self.informational.insert(name.to_owned(), value.unwrap_or_default().to_owned());
            }
            (_, given) => {
                let fixed = FIXED.iter().find(|(known, ..)| *known == name);
                let (_, only, spellings) = fixed.ok_or_else(|| unknown(name))?;
                let is_same = |it: &str| only.eq_ignore_ascii_case(it) || spellings.contains(&it);
                if !given.is_none_or(is_same) {
                    return Err(ErrorKind::Unsupported.error(format!("{name} can only be {only}")));
                }
            }
        }
        Ok(())
    }

    /// The value that `SHOW name` returns.
    pub fn show(&self, name: &str) -> Result<String> {
        let switch = |is_on: bool| if is_on { "on" } else { "off" }.to_owned();
        Ok(match name {
            "bad_records" => if self.skip_bad_records { "skip" } else { "fail" }.to_owned(),
            "lost_records" => if self.accepts_lost_records { "accept" } else { "fail" }.to_owned(),
            "edition" => "5".to_owned(),
            "default_transaction_read_only" => switch(self.is_read_only),
            "transaction_read_only" => switch(self.forbids_writes()),
            "postgres_types" => switch(self.has_postgres_types()),
            "pushdown" => switch(!self.disable_pushdown),
            "source_types" => switch(self.has_source_types()),
            "type_fallback" => switch(false),
            "statement_timeout" => self.timeout().unwrap_or_default().as_millis().to_string(),
            "transaction_isolation" if self.is_repeatable => "repeatable read".to_owned(),
            "timezone" => self.time_zone().replace(UTC, "UTC"),
            _ if INFORMATIONAL.contains(&name) => {
                self.informational.get(name).cloned().unwrap_or_default()
            }
            _ => {
                let fixed = FIXED.iter().find(|(known, ..)| *known == name);
                fixed.ok_or_else(|| unknown(name))?.1.to_owned()
            }
        })
    }
}

fn unknown(name: &str) -> crate::SqlError {
    ErrorKind::Invalid.error(format!("unknown setting {name}")).with_hint(
        "the settings are bad_records, lost_records, postgres_types, pushdown, \
         source_types, statement_timeout and timezone",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_that_would_have_no_effect_is_refused() {
        let mut settings =
            Settings { timeout_max: Some(Duration::from_secs(60)), ..Settings::default() };
        settings.set("timezone", Some("Etc/UTC")).unwrap();
        settings.set("statement_timeout", Some("5s")).unwrap();
        assert_eq!(settings.show("statement_timeout").unwrap(), "5000");
        for (name, value) in [
            ("timezone", "Europe/Nowhere"),
            ("timezone", "+02:00"),
            ("statement_timeout", "2 hours"),
            ("statement_timeout", "-1"),
            ("bad_records", "ignore"),
            ("work_mem", "1GB"),
            ("edition", "4"),
            ("type_fallback", "on"),
        ] {
            let error = settings.set(name, Some(value)).unwrap_err();
            assert!(error.message.contains(name), "{error}");
        }
    }

    #[test]
    fn retired_settings_accept_their_only_value_and_change_nothing() {
        let mut settings = Settings::default();
        assert!(settings.has_postgres_types() && settings.has_source_types());

        settings.set("postgres_types", Some("off")).unwrap();
        for (name, value) in [("edition", "5"), ("type_fallback", "off")] {
            settings.set(name, Some(value)).unwrap();
            settings.set(name, None).unwrap();
            assert_eq!(settings.show(name).unwrap(), value);
        }
        assert!(!settings.has_postgres_types());
    }
}
