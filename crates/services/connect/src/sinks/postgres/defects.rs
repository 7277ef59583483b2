//! Finds the changes that a table accepts but does not store as its source has them.

use keld_pipes::Item;
use keld_pipes::postgres::{Column, Type};
use keld_pipes::postgres_upsert::{TargetColumn, TargetTable, Writable};
use serde::{Deserialize, Serialize};

/// Why a copy may differ from its source until that is read again.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Defect {
    /// The column with this name has rounded a value.
    Rounded(String),
    /// The column with this name has an unrelated type in the source.
    OtherType(String),
    /// An update has added a row, because the table has no key.
    UpdatedRowKept,
    /// The source no longer has the key by which the table is written.
    KeyDropped,
}

impl Defect {
    /// The warning for the pipe's status.
    pub(super) fn warning(&self, table: &str) -> String {
        let reason = match self {
            Self::Rounded(column) => format!("column {column} has rounded values: widen it"),
            Self::OtherType(column) => {
                format!("column {column} has another type in the source: change its type")
            }
            Self::UpdatedRowKept => "it has no primary key and its topic has several partitions, \
                                     so updates add rows: set sink.transactions=true"
                .to_owned(),
            Self::KeyDropped => "its source has lost its key: drop its primary key".to_owned(),
        };
        format!(
            "table {table} may differ from its source, because {reason}, and run keld pipe resync"
        )
    }
}

/// The columns of a table whose types do not suit their source.
#[derive(Default)]
pub(super) struct UnfitColumns {
    rounding: Vec<(String, Type)>,
    misreading: Vec<String>,
}

impl UnfitColumns {
    pub(super) fn new(columns: &[TargetColumn], source: &[Column]) -> Self {
        let mut unfit = Self::default();
        for column in columns.iter().filter(|column| column.writable != Writable::Never) {
            let Some(captured) = source.iter().find(|it| it.name == column.name) else { continue };
            if column.of.misreads(captured.of) {
                unfit.misreading.push(column.name.clone());
            } else if column.of.may_round(captured.of) {
                unfit.rounding.push((column.name.clone(), column.of));
            }
        }
        unfit
    }

    /// The defects that writing `items` to `target` causes.
    pub(super) fn defects(&self, target: &TargetTable, items: &[Item]) -> Vec<Defect> {
        let rounding =
            self.rounding.iter().filter(|(name, of)| target.rounds((name.as_str(), *of), items));
        let mut defects: Vec<Defect> = rounding.map(|it| Defect::Rounded(it.0.clone())).collect();
        if !items.is_empty() {
            defects.extend(self.misreading.iter().cloned().map(Defect::OtherType));
        }
        defects.extend(target.keeps_updated_rows(items).then_some(Defect::UpdatedRowKept));
        defects
    }
}
