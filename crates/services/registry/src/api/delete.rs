//! Deletion, in two steps: a deleted schema is still found by its id; one that is deleted for good is
//! gone from the log, and its id is never given out again.

use super::{Asked, Plan};
use crate::record::{Key, Record};
use crate::refusal::{Reason, Refusal};
use crate::state::{State, Version};
use crate::subject::Subject;
use serde_json::json;
use std::collections::BTreeMap;

impl Asked<'_> {
    fn all_versions(&self, subject: &Subject) -> Result<&BTreeMap<i32, Version>, Refusal> {
        let message = || format!("there is no subject {subject}");
        let versions = self.state.versions(subject);
        versions.ok_or_else(|| Refusal::new(Reason::NoSubject, message()))
    }

    /// Refuses to delete what others refer to; those that go with it do not count.
    fn check_referrers(
        &self,
        subject: &Subject,
        versions: &[i32],
        is_final: bool,
    ) -> Result<(), Refusal> {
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
                return Err(Refusal::new(Reason::Referenced, message));
            }
        }
        Ok(())
    }

    pub(super) fn delete_subject(&self, subject: &Subject) -> Result<Plan, Refusal> {
        self.may_delete(subject)?;
        let versions = self.all_versions(subject)?;
        let is_final = self.is_asked("permanent");
        let live = versions.iter().filter(|(_, version)| !version.is_deleted);
        let live: Vec<i32> = live.map(|(number, _)| *number).collect();
        if is_final {
            if !live.is_empty() {
                let message = format!("{subject} must be deleted before it is deleted for good");
                return Err(Refusal::new(Reason::SubjectNotDeleted, message));
            }
            let all: Vec<i32> = versions.keys().copied().collect();
            self.check_referrers(subject, &all, true)?;
            return Ok(Plan::write(self.remove(subject, &all), json!(all)));
        }
        if live.is_empty() {
            let message =
                format!("{subject} was deleted; add permanent=true to delete it for good");
            return Err(Refusal::new(Reason::SubjectDeleted, message));
        }
        self.check_referrers(subject, &live, false)?;
        let last = versions.keys().next_back().copied().unwrap_or_default();
        let value = json!({ "subject": subject.key(), "version": last });
        let record = Key::DeleteSubject(subject.key()).with(&value);
        Ok(Plan::write(vec![record], json!(live)))
    }

    pub(super) fn delete_version(&self, subject: &Subject, text: &str) -> Result<Plan, Refusal> {
        self.may_delete(subject)?;
        let wanted = super::lookups::version_number(text)?;
        let versions = self.all_versions(subject)?;
        let is_final = self.is_asked("permanent");
        let found = match wanted {
            Some(number) => versions.get(&number).map(|version| (number, version)),
            None => {
                let mut all = versions.iter().rev().map(|(number, version)| (*number, version));
                all.find(|(_, version)| version.is_deleted == is_final)
            }
        };
        let message = || format!("{subject} has no version {text}");
        let (number, version) = found.ok_or_else(|| Refusal::new(Reason::NoVersion, message()))?;
        match (is_final, version.is_deleted) {
            (true, false) => {
                let message = format!(
                    "{subject} version {number} must be deleted before it is deleted for good"
                );
                Err(Refusal::new(Reason::VersionNotDeleted, message))
            }
            (false, true) => {
                let message = format!(
                    "{subject} version {number} was deleted; add permanent=true to delete it for good"
                );
                Err(Refusal::new(Reason::VersionDeleted, message))
            }
            _ => {
                self.check_referrers(subject, &[number], is_final)?;
                let records = if is_final {
                    self.remove(subject, &[number])
                } else {
                    vec![State::record(subject, number, &version.deleted())]
                };
                Ok(Plan::write(records, json!(number)))
            }
        }
    }

    /// Records by which versions are gone, and with the last one what was set for the subject.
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

    /// Records by which versions are gone.
    pub(super) fn forget(&self, subject: &Subject, numbers: &[i32]) -> Vec<Record> {
        let key = subject.key();
        let mut records = Vec::new();
        let versions = self.state.versions(subject);
        let context = subject.context();
        let last_id = self.state.last_id(context);
        // When the schema with the highest id is gone, nothing else in the log tells of it.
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
