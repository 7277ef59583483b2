//! Soft and permanent deletes. A soft-deleted schema can still be fetched by ID. A permanently
//! deleted one is tombstoned, and its ID is never reused.

use super::{RequestContext, RequestOutcome};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::{Key, Record};
use crate::state::{State, Version};
use crate::subject::Subject;
use serde_json::json;
use std::collections::BTreeMap;

impl RequestContext<'_> {
    fn all_versions(&self, subject: &Subject) -> Result<&BTreeMap<i32, Version>, RegistryError> {
        let message = || format!("there is no subject {subject}");
        let versions = self.state.versions(subject);
        versions.ok_or_else(|| RegistryError::new(RegistryErrorKind::NoSubject, message()))
    }

    /// Rejects the deletion of a referenced version. References from versions deleted with it are
    /// ignored.
    fn check_referrers(
        &self,
        subject: &Subject,
        versions: &[i32],
        is_final: bool,
    ) -> Result<(), RegistryError> {
        let key = subject.key();
        for version in versions {
            let referrers = self.state.referrers(subject, *version);
            let referrer = referrers.into_iter().find(|(name, number, found)| {
                let goes_too = *name == key && versions.contains(number);
                !goes_too && (is_final || !found.is_deleted)
            });
            if let Some((name, number, _)) = referrer {
                let message =
                    format!("{name} version {number} refers to {subject} version {version}");
                return Err(RegistryError::new(RegistryErrorKind::Referenced, message));
            }
        }
        Ok(())
    }

    pub(super) fn delete_subject(
        &self,
        subject: &Subject,
    ) -> Result<RequestOutcome, RegistryError> {
        self.may_delete(subject)?;
        let versions = self.all_versions(subject)?;
        let is_final = self.flag("permanent");
        let live = versions.iter().filter(|(_, version)| !version.is_deleted);
        let live: Vec<i32> = live.map(|(number, _)| *number).collect();
        if is_final {
            if !live.is_empty() {
                let message = format!("{subject} must be deleted before it is deleted for good");
                return Err(RegistryError::new(RegistryErrorKind::SubjectNotDeleted, message));
            }
            let all: Vec<i32> = versions.keys().copied().collect();
            self.check_referrers(subject, &all, true)?;
            return Ok(RequestOutcome::write(self.remove(subject, &all), json!(all)));
        }
        if live.is_empty() {
            let message =
                format!("{subject} was deleted; add permanent=true to delete it for good");
            return Err(RegistryError::new(RegistryErrorKind::SubjectDeleted, message));
        }
        self.check_referrers(subject, &live, false)?;
        let last = versions.keys().next_back().copied().unwrap_or_default();
        let value = json!({ "subject": subject.key(), "version": last });
        let record = Key::DeleteSubject(subject.key()).with(&value);
        Ok(RequestOutcome::write(vec![record], json!(live)))
    }

    pub(super) fn delete_version(
        &self,
        subject: &Subject,
        text: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        self.may_delete(subject)?;
        let wanted = super::lookups::version_number(text)?;
        let versions = self.all_versions(subject)?;
        let is_final = self.flag("permanent");
        let found = match wanted {
            Some(number) => versions.get(&number).map(|version| (number, version)),
            None => {
                let mut all = versions.iter().rev().map(|(number, version)| (*number, version));
                all.find(|(_, version)| version.is_deleted == is_final)
            }
        };
        let message = || format!("{subject} has no version {text}");
        let (number, version) =
            found.ok_or_else(|| RegistryError::new(RegistryErrorKind::NoVersion, message()))?;
        match (is_final, version.is_deleted) {
            (true, false) => {
                let message = format!(
                    "{subject} version {number} must be deleted before it is deleted for good"
                );
                Err(RegistryError::new(RegistryErrorKind::VersionNotDeleted, message))
            }
            (false, true) => {
                let message = format!(
                    "{subject} version {number} was deleted; add permanent=true to delete it for good"
                );
                Err(RegistryError::new(RegistryErrorKind::VersionDeleted, message))
            }
            _ => {
                self.check_referrers(subject, &[number], is_final)?;
                let records = if is_final {
                    self.remove(subject, &[number])
                } else {
                    vec![State::record(subject, number, &version.deleted())]
                };
                Ok(RequestOutcome::write(records, json!(number)))
            }
        }
    }

    /// The records that permanently delete versions and, with the last one, the subject's config
    /// and mode.
    fn remove(&self, subject: &Subject, numbers: &[i32]) -> Vec<Record> {
        let mut records = self.forget(subject, numbers);
        let (key, versions) = (subject.key(), self.state.versions(subject));
        if versions.is_some_and(|versions| versions.len() == numbers.len()) {
            if self.state.config(&key).is_some() {
                records.extend(self.state.tombstones(&Key::Config(key.clone())));
            }
            if self.state.mode(&key).is_some() {
                records.extend(self.state.tombstones(&Key::Mode(key)));
            }
        }
        records
    }

    /// The records that permanently delete versions.
    pub(super) fn forget(&self, subject: &Subject, numbers: &[i32]) -> Vec<Record> {
        let key = subject.key();
        let mut records = Vec::new();
        let versions = self.state.versions(subject);
        let context = subject.context();
        let last_id = self.state.last_id(context);
        // Record the highest ID before its schema is deleted, so that it is never reused.
        let takes_last = versions
            .into_iter()
            .flatten()
            .any(|(number, version)| numbers.contains(number) && version.id == last_id);
        if takes_last {
            records.push(Key::LastId(context.to_owned()).with(&json!({ "maxId": last_id })));
        }
        for number in numbers {
            records.extend(self.state.tombstones(&Key::Schema(key.clone(), *number)));
        }
        records
    }
}
