//! The lost lines and the unreadable files that the pipe's status names.

use super::catalog::{Catalog, IgnoreReason, Now};
use super::patterns::{Problem, Severity};
use super::position::{FilePosition, Gap};

/// How many failures the pipe's status names.
const FAILURES_MAX: usize = 3;

/// Describes what is lost of the file at `position`.
fn describe_loss(position: &FilePosition) -> String {
    let (path, end) = (position.real_path(), position.cursor.end());
    match position.unread {
        0 => format!(
            "{path} was replaced while the pipe was not reading, and any lines after byte {end} are lost"
        ),
        bytes => {
            format!("{bytes} bytes of {path} after byte {end} are lost, because the file is gone")
        }
    }
}

/// The first of `failures`, and the number of the others.
fn summary(mut failures: Vec<String>) -> Option<String> {
    let others = failures.len().saturating_sub(FAILURES_MAX);
    failures.sort_unstable();
    failures.truncate(FAILURES_MAX);
    failures.extend((others > 0).then(|| format!("and {others} more such files")));
    (!failures.is_empty()).then(|| failures.join("; "))
}

impl Catalog {
    fn all_problems(&self) -> impl Iterator<Item = &Problem> {
        let refused = self.ignored.values().filter_map(|file| match &file.reason {
            IgnoreReason::Refused(problem) => Some(problem),
            _ => None,
        });
        let unreadable = self.texts.values().filter_map(|text| text.problem.as_ref());
        unreadable.chain(refused).chain(&self.problems)
    }

    pub(super) fn warning(&self) -> Option<&str> {
        let warnings = self.all_problems().filter(|it| it.severity == Severity::Warning);
        warnings.map(|it| it.text.as_str()).min()
    }

    /// Why the output of `pipe` lacks lines, if it does.
    pub(super) fn failure(&self, pipe: &str, now: Now) -> Option<String> {
        let (mut losses, mut doubts) = (Vec::new(), Vec::new());
        for (id, text) in self.losses(now) {
            let position = &text.position;
            losses.extend(self.has_lost_rest(id, position, now).then(|| describe_loss(position)));
            match &position.gap {
                Some(Gap::Deleted(path)) => {
                    losses.push(format!("the lines of {path} are lost, because the file is gone"));
                }
                Some(Gap::Uncertain(paths)) => {
                    let (paths, log) = (paths.join(", "), text.log.path());
                    doubts.push(format!("{paths} may have been rotated from {log}"));
                }
                None => {}
            }
        }

        let accept = format!("run `keld pipe resume {pipe} --accept-gaps`");
        let losses = summary(losses).map(|losses| {
            format!("{losses}: put the file back or add its new path to source.paths, or {accept}")
        });
        let doubts = summary(doubts).map(|doubts| {
            format!("{doubts}: add each such file to source.paths, or {accept} to skip it")
        });
        let failures = self.all_problems().filter(|it| it.severity != Severity::Warning);
        let failures = summary(failures.map(|it| it.text.clone()).collect());
        losses.into_iter().chain(doubts).chain(failures).reduce(|all, it| format!("{all}; {it}"))
    }
}
