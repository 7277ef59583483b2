//! Soft and permanent deletes. A soft-deleted schema can still be fetched by ID. A permanently
//! deleted one is tombstoned, and its ID is never reused.

use super::{RequestContext, RequestOutcome, ResponseBody};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::{Key, Record};
use crate::state::{State, Version};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use serde_json::json;
use std::collections::BTreeMap;

impl RequestContext<'_> {
    fn all_versions(&self, subject: &Subject) -> Result<&BTreeMap<i32, Version>, RegistryError> {
        self.state.versions(subject).ok_or_else(|| RegistryError::no_subject(subject))
    }

    /// Fails if one of the `versions` to delete is referenced by a schema version that will remain.
    /// `is_kept` says whether a referring version remains.
    pub(super) fn check_referrers(
        &self,
        subject: &Subject,
        versions: &[i32],
        is_kept: impl Fn(&str, i32, &Version) -> bool,
    ) -> Result<(), RegistryError> {
        for version in versions {
            let mut referrers = self.state.referrers(subject, *version).into_iter();
            if let Some((name, number, _)) =
                referrers.find(|(name, number, found)| is_kept(name, *number, found))
            {
                let message = format!(
                    "One or more references exist to the schema: version {number} of subject '{name}' refers to version {version} of '{subject}'; delete it first"
                );
                return Err(RegistryError::new(RegistryErrorKind::Referenced, message));
            }
        }
        Ok(())
    }

    /// Fails if a schema version to delete is referenced by another schema. References from
    /// versions that are deleted in the same request are ignored.
    fn check_unreferenced(
        &self,
        subject: &Subject,
        versions: &[i32],
        is_permanent: bool,
    ) -> Result<(), RegistryError> {
        let key = subject.key();
        self.check_referrers(subject, versions, |name, number, found| {
            let is_deleted_too = name == key && versions.contains(&number);
            !is_deleted_too && (is_permanent || !found.is_deleted)
        })
    }

    pub(super) fn delete_context(&self, context: &str) -> Result<RequestOutcome, RegistryError> {
        let scope = Subject::of_context(context);
        if context == DEFAULT_CONTEXT || self.state.subjects().any(|(name, _)| scope.contains(name))
        {
            let next = if context == DEFAULT_CONTEXT {
                "the default context cannot be deleted"
            } else {
                "permanently delete its subjects first"
            };
            let message = format!("The specified context '{context}' is not empty: {next}");
            return Err(RegistryError::new(RegistryErrorKind::ContextNotEmpty, message));
        }
        let records = self.state.tombstones(&Key::Context(context.to_owned()));
        Ok(RequestOutcome { records, answer: ResponseBody::Empty })
    }

    pub(super) fn delete_subject(
        &self,
        subject: &Subject,
    ) -> Result<RequestOutcome, RegistryError> {
        self.check_writable(subject)?;
        let versions = self.all_versions(subject)?;
        let is_permanent = self.flag("permanent");
        let live = versions.iter().filter(|(_, version)| !version.is_deleted);
        let live: Vec<i32> = live.map(|(number, _)| *number).collect();
        if is_permanent {
            if !live.is_empty() {
                let message = format!(
                    "Subject '{subject}' was not deleted first before being permanently deleted"
                );
                return Err(RegistryError::new(RegistryErrorKind::SubjectNotDeleted, message));
            }
            let all: Vec<i32> = versions.keys().copied().collect();
            self.check_unreferenced(subject, &all, true)?;
            return Ok(RequestOutcome::write(self.remove(subject, &all), all));
        }
        if live.is_empty() {
            let message = format!(
                "Subject '{subject}' was soft deleted. Add permanent=true to delete it permanently"
            );
            return Err(RegistryError::new(RegistryErrorKind::SubjectDeleted, message));
        }
        self.check_unreferenced(subject, &live, false)?;
        let last = versions.keys().next_back().copied().unwrap_or_default();
        let value = json!({ "subject": subject.key(), "version": last });
        let record = Key::DeleteSubject(subject.key()).with(&value);
        Ok(RequestOutcome::write(vec![record], live))
    }

    pub(super) fn delete_version(
        &self,
        subject: &Subject,
        text: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        self.check_writable(subject)?;
        let wanted = super::lookups::version_number(text)?;
        let versions = self.all_versions(subject)?;
        let is_permanent = self.flag("permanent");
        let found = match wanted {
            Some(number) => versions.get(&number).map(|version| (number, version)),
            None => {
                let mut all = versions.iter().rev().map(|(number, version)| (*number, version));
                all.find(|(_, version)| version.is_deleted == is_permanent)
            }
        };
        let (number, version) = found.ok_or_else(|| RegistryError::no_version(subject, text))?;
        match (is_permanent, version.is_deleted) {
            (true, false) => {
                let message = format!(
                    "Subject '{subject}' Version {number} was not deleted first before being permanently deleted"
                );
                Err(RegistryError::new(RegistryErrorKind::VersionNotDeleted, message))
            }
            (false, true) => {
                let message = format!(
                    "Subject '{subject}' Version {number} was soft deleted. Add permanent=true to delete it permanently"
                );
                Err(RegistryError::new(RegistryErrorKind::VersionDeleted, message))
            }
            _ => {
                self.check_unreferenced(subject, &[number], is_permanent)?;
                let records = if is_permanent {
                    self.remove(subject, &[number])
                } else {
                    vec![State::record(subject, number, &version.deleted())]
                };
                Ok(RequestOutcome::write(records, number))
            }
        }
    }

    /// Returns the `_schemas` records that permanently delete the versions `numbers`. If no version
    /// remains, they also delete the subject's config and mode.
    fn remove(&self, subject: &Subject, numbers: &[i32]) -> Vec<Record> {
        let mut records = self.tombstones(subject, numbers);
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

    /// Returns the `_schemas` records that permanently delete the versions `numbers` of `subject`.
    pub(super) fn tombstones(&self, subject: &Subject, numbers: &[i32]) -> Vec<Record> {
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
