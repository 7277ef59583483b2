//! Brings the stored description of a view's input up to date.

use super::{of_topic, resolve};
use crate::statement::Name;
use crate::table::{RowSource, TableSpec};
use crate::types::{Column, ColumnType};
use crate::{Result, StatementContext};

/// How far [`retyped`] follows a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retyping {
    /// No column is added, and a sample changes no type.
    KnownColumns,
    /// New columns are added too.
    AllColumns,
}

/// `old` with the envelopes and encodings that its records have now. The columns stay.
pub async fn with_current_format(context: &StatementContext, old: &TableSpec) -> Result<TableSpec> {
    let is_latest = old.rows == RowSource::Latest;
    let now = of_topic(context, &old.topic, is_latest, Some(&old.columns[..])).await?;
    Ok(TableSpec {
        is_debezium: old.is_debezium || now.is_debezium,
        has_connect_envelope: now.has_connect_envelope,
        has_record_types: now.has_record_types,
        encodings: now.encodings,
        source_columns: now.source_columns,
        is_unsampled: now.is_unsampled,
        ..old.clone()
    })
}

/// `old` with the columns that its table has now, in their earlier order.
pub async fn retyped(
    context: &StatementContext,
    old: &TableSpec,
    how: Retyping,
) -> Result<TableSpec> {
    let is_latest = old.rows == RowSource::Latest;
    // After a rename, the name in the query no longer leads to the topic.
    let mut now = match context.definitions().await?.get(&old.name) {
        Some(definition) if definition.topic == old.topic => {
            resolve(context, &Name::exact(&old.name), is_latest).await?
        }
        _ => {
            let declared = old.is_declared.then_some(&old.columns[..]);
            let mut table = of_topic(context, &old.topic, is_latest, declared).await?;
            table.inherit_widths(old);
            table.corrections = old.corrections;
            table
        }
    };
    now.name.clone_from(&old.name);
    now.renamed_from.clone_from(&old.renamed_from);
    let has_lost_types = now.source_columns.is_empty() && !old.source_columns.is_empty();
    if now.columns.is_empty() || has_lost_types {
        return Ok(old.clone());
    }

    // A sample can miss a field, or have only nulls or whole numbers in it.
    let is_sampled = now.is_plain_json() && !now.is_debezium;
    if now.is_plain_json() && now.source_columns.is_empty() {
        now.keep_types(old);
    }
    let mut found = std::mem::take(&mut now.columns);
    for column in &old.columns {
        let position = found.iter().position(|it| it.name == column.name);
        let current = position.map(|position| found.remove(position));
        let current_type = current.as_ref().map(|it| it.column_type.clone());
        let column_type = match (&column.column_type, current_type) {
            (ColumnType::Double, Some(ColumnType::BigInt)) if now.is_plain_json() => {
                ColumnType::Double
            }
            (_, Some(current)) if !is_sampled => current,
            (_, None) if !is_sampled => continue,
            (_, Some(current)) if how == Retyping::AllColumns && current != ColumnType::Text => {
                current
            }
            (known, _) => known.clone(),
        };
        now.columns.push(Column { column_type, ..current.unwrap_or_else(|| column.clone()) });
    }
    if how == Retyping::AllColumns {
        now.columns.extend(found);
    }
    Ok(now)
}
