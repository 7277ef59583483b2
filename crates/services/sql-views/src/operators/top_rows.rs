//! `row_number()` below a limit: top-N, and deduplication.

use bytes::Bytes;
use keld_streams::{Context, ProcessError, Processor, Record};

use crate::changes::{Change, json_array};

/// Keeps the first rows of each group. Changes are keyed by group, and their IDs sort as the rows do.
///
/// The state has `group key, NUL, 't', ID` → row for the first rows. The other rows have `o` instead
/// of `t`, and are stored only if they can move up. An update reads the group's first rows, and
/// taking one of them back reads the whole group.
pub(crate) struct TopRows {
    pub(crate) limit: usize,
    /// Whether rows can be taken back.
    pub(crate) is_updating: bool,
    /// The JSON field of the row number.
    pub(crate) field: String,
}

/// Passes on only the first row of each group to arrive. The state has an empty entry per group.
pub(crate) struct FirstArrival {
    /// The JSON field of the row number.
    pub(crate) field: String,
}

/// The IDs and rows of one part of a group, in order.
type Rows = Vec<(Bytes, Bytes)>;

/// The positions of the first `limit` rows of each group in a batch. Unless rows can be taken back,
/// no other row can be a result. They are in order, so that they do not renumber each other.
pub(crate) fn first_of_each_group(groups: &[Bytes], ids: &[Vec<u8>], limit: usize) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..ids.len()).collect();
    positions.sort_unstable_by_key(|it| (&groups[*it], &ids[*it]));
    let by_group = positions.chunk_by(|one, other| groups[*one] == groups[*other]);
    by_group.flat_map(|group| group.iter().take(limit)).copied().collect()
}

fn numbered(key: &[u8], row: &[u8], field: &str, number: usize, weight: i8) -> Change {
    let fields = row.strip_suffix(b"}").unwrap_or(row);
    let separator = if fields == b"{" { "" } else { "," };
    Change {
        weight,
        id: json_array(&[key, number.to_string().as_bytes()]),
        row: [fields, format!("{separator}\"{field}\":{number}}}").as_bytes()].concat().into(),
    }
}

fn read(prefix: &[u8], context: &Context<'_, TopRows>) -> Result<Rows, ProcessError> {
    let entries = context.with_prefix(prefix)?.into_iter();
    let mut rows: Rows = entries.map(|(key, row)| (key.slice(prefix.len()..), row)).collect();
    rows.sort();
    Ok(rows)
}

fn entry(prefix: &[u8], id: &[u8]) -> Bytes {
    [prefix, id].concat().into()
}

impl Processor for TopRows {
    type Key = Bytes;
    type Value = Change;
    type StateKey = Bytes;
    type StateValue = Bytes;
    type OutKey = ();
    type OutValue = Change;

    const IS_SORTED: bool = true;

    fn process(
        &self,
        Record { key, value: change, timestamp }: Record<'_, Bytes, Change>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let top = entry(key, b"\0t");
        let others = entry(key, b"\0o");
        let before = read(&top, context)?;
        let mut after = before.clone();

        match (before.binary_search_by(|(id, _)| id.cmp(&change.id)), change.weight > 0) {
            (Ok(position), true) => {
                context.put(&entry(&top, &change.id), &change.row)?;
                after[position].1 = change.row.clone();
            }
            (Err(position), true) => {
                after.insert(position, (change.id.clone(), change.row.clone()));
                if position < self.limit {
                    context.put(&entry(&top, &change.id), &change.row)?;
                }
                for (id, row) in after.drain(self.limit.min(after.len())..) {
                    if id != change.id {
                        context.remove(&entry(&top, &id))?;
                    }
                    if self.is_updating {
                        context.put(&entry(&others, &id), &row)?;
                    }
                }
            }
            (Ok(position), false) => {
                context.remove(&entry(&top, &change.id))?;
                after.remove(position);
                if let Some((id, row)) = read(&others, context)?.into_iter().next() {
                    context.remove(&entry(&others, &id))?;
                    context.put(&entry(&top, &id), &row)?;
                    after.push((id, row));
                }
            }
            (Err(_), false) => context.remove(&entry(&others, &change.id))?,
        }

        for position in 0..before.len().max(after.len()) {
            let [old, new] = [&before, &after].map(|rows| rows.get(position).map(|(_, row)| row));
            for (weight, row) in [(-1, old), (1, new)] {
                if let Some(row) = row.filter(|_| old != new) {
                    let value = numbered(key, row, &self.field, position + 1, weight);
                    context.forward(Record { key: &(), value: &value, timestamp })?;
                }
            }
        }
        Ok(())
    }
}

impl Processor for FirstArrival {
    type Key = Bytes;
    type Value = Change;
    type StateKey = Bytes;
    type StateValue = ();
    type OutKey = ();
    type OutValue = Change;

    fn process(
        &self,
        Record { key, value: change, timestamp }: Record<'_, Bytes, Change>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        if context.get(key)?.is_some() {
            return Ok(());
        }
        context.put(key, &())?;

        let value = numbered(key, &change.row, &self.field, 1, 1);
        context.forward(Record { key: &(), value: &value, timestamp })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_keeps_only_the_first_rows_of_each_group() {
        let groups = ["a", "b", "a", "a"].map(Bytes::from);
        let ids = [3, 9, 2, 1].map(|id| vec![id]);
        assert_eq!(first_of_each_group(&groups, &ids, 2), [3, 2, 1]);
    }
}
