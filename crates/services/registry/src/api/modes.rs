//! The `/mode` endpoints, and the operations that each mode allows.

use super::requests::{ModeBody, Object};
use super::responses::ModeResponse;
use super::{RequestContext, RequestOutcome};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::{Key, Record};
use crate::state::State;
use crate::subject::Subject;

const MODES: [&str; 5] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT", "FORWARD"];

/// The name of a Schema Registry mode, such as `READWRITE`. Other registries may store names that
/// are not in `MODES`.
#[derive(Clone, Copy)]
pub(super) struct Mode<'a>(&'a str);

impl Mode<'_> {
    const DEFAULT: Self = Self("READWRITE");

    /// Whether this is the `IMPORT` mode, in which clients choose the schema IDs.
    pub(super) fn is_import(self) -> bool {
        matches!(self.0, "IMPORT" | "FORWARD")
    }
}

impl RequestContext<'_> {
    /// Returns the registry mode, such as `READWRITE`, that applies to `subject`. The subject's own
    /// mode comes first, then that of its schema context, then that of the global context.
    pub(super) fn mode_of(&self, subject: &Subject) -> Mode<'_> {
        State::scopes(subject)
            .iter()
            .find_map(|scope| self.state.mode(scope))
            .map_or(Mode::DEFAULT, Mode)
    }

    pub(super) fn check_writable(&self, subject: &Subject) -> Result<(), RegistryError> {
        match self.mode_of(subject).0 {
            "READONLY" | "READONLY_OVERRIDE" => {
                Err(not_permitted(subject, "is in read-only mode; set the mode to READWRITE first"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the subject's registry mode allows registering a new version. The result depends
    /// on whether the client supplied the schema ID.
    pub(super) fn check_may_register(
        &self,
        subject: &Subject,
        has_id: bool,
    ) -> Result<(), RegistryError> {
        self.check_writable(subject)?;
        match (self.mode_of(subject).is_import(), has_id) {
            (true, false) => Err(not_permitted(
                subject,
                "is not in read-write mode; an import needs the schema's id",
            )),
            (false, true) => Err(not_permitted(
                subject,
                "is not in import mode; omit the id, or set the mode to IMPORT",
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn mode(&self, name: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let scope = self.scope(name)?;
        if !scope.is_context()
            && !self.flag("defaultToGlobal")
            && self.state.mode(&scope.key()).is_none()
        {
            let message = format!("Subject '{scope}' does not have subject-level mode configured");
            return Err(RegistryError::new(RegistryErrorKind::NoMode, message));
        }
        Ok(RequestOutcome::read(ModeResponse { mode: Some(self.mode_of(&scope).0) }))
    }

    pub(super) fn set_mode(&self, name: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let scope = self.scope(name)?;
        let key = Key::Mode(scope.key());
        let mode = match self.body::<ModeBody>(RegistryErrorKind::InvalidMode)?.mode {
            Some(None) => {
                return Ok(RequestOutcome::write(
                    self.state.tombstones(&key),
                    ModeResponse { mode: None },
                ));
            }
            mode => mode.flatten().unwrap_or_default().to_uppercase(),
        };
        if !MODES.contains(&mode.as_str()) {
            let message = format!("Invalid mode {mode:?}: use one of {}", MODES.join(", "));
            return Err(RegistryError::new(RegistryErrorKind::InvalidMode, message));
        }
        let begins_import = mode == "IMPORT" && self.mode_of(&scope).0 != "IMPORT";
        let mut records = if begins_import && !self.flag("force") {
            self.clear_for_import(&scope)?
        } else {
            Vec::new()
        };
        let mut fields = Object::from_iter([("mode".to_owned(), mode.as_str().into())]);
        if !scope.is_context() {
            fields.insert("subject".to_owned(), scope.key().into());
        }
        records.push(key.with(&fields.into()));
        Ok(RequestOutcome::write(records, ModeResponse { mode: Some(&mode) }))
    }

    /// Returns the `_schemas` records that permanently delete all soft-deleted versions in `scope`,
    /// which frees their schema IDs for an import. Fails if `scope` has a version that is not
    /// deleted.
    fn clear_for_import(&self, scope: &Subject) -> Result<Vec<Record>, RegistryError> {
        let mut records = Vec::new();
        for (name, versions) in self.state.subjects().filter(|(name, _)| scope.contains(name)) {
            if versions.values().any(|version| !version.is_deleted) {
                let message = format!(
                    "Cannot import since found existing subjects, such as '{name}'; delete them, or add force=true"
                );
                return Err(RegistryError::new(RegistryErrorKind::NotPermitted, message));
            }
            let (subject, numbers): (_, Vec<i32>) =
                (Subject::of_record(name), versions.keys().copied().collect());
            self.check_referrers(&subject, &numbers, |referrer, _, _| !scope.contains(referrer))?;
            records.extend(self.tombstones(&subject, &numbers));
        }
        Ok(records)
    }

    pub(super) fn delete_mode(&self, name: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let scope = self.scope(name)?;
        let key = scope.key();
        // A recursive delete also removes the modes of the context's subjects.
        let is_recursive = self.flag("recursive");
        let deleted = self
            .state
            .with_mode()
            .filter(|other| *other == key || is_recursive && scope.contains(other));
        let records: Vec<Record> =
            deleted.flat_map(|of| self.state.tombstones(&Key::Mode(of.to_owned()))).collect();
        if records.is_empty() && !is_recursive && !key.is_empty() {
            let message = format!("Subject '{scope}' not found. It has no mode of its own.");
            return Err(RegistryError::new(RegistryErrorKind::NoSubject, message));
        }
        Ok(RequestOutcome::write(records, ModeResponse { mode: Some(self.mode_of(&scope).0) }))
    }
}

fn not_permitted(subject: &Subject, problem: &str) -> RegistryError {
    let message = match subject.is_context() {
        true => format!("Context {} {problem}", subject.context()),
        false => format!("Subject {subject} {problem}"),
    };
    RegistryError::new(RegistryErrorKind::NotPermitted, message)
}
