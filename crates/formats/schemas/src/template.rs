//! Bounds the example values from which a user starts to write a record.

/// A few types that each name the next several times have exponentially many values.
const VALUES_MAX: usize = 2000;
const DEPTH_MAX: usize = 32;

pub(crate) const DATE_TIME: &str = "1970-01-01T00:00:00Z";
pub(crate) const UUID: &str = "00000000-0000-0000-0000-000000000000";

/// The types that enclose the value that is being built.
pub(crate) struct TemplateWalk<Id> {
    path: Vec<Id>,
    values: usize,
}

impl<Id: PartialEq> TemplateWalk<Id> {
    pub(crate) fn new() -> Self {
        Self { path: Vec::new(), values: 0 }
    }

    /// Builds a value of the type `id`, unless that encloses itself or a bound is reached.
    pub(crate) fn enter<T>(
        &mut self,
        id: Id,
        build: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        self.values += 1;
        if self.values > VALUES_MAX || self.path.len() == DEPTH_MAX || self.path.contains(&id) {
            return None;
        }

        self.path.push(id);
        let value = build(self);
        self.path.pop();
        value
    }
}
