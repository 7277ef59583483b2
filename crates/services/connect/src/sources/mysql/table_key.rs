//! The key of a table, and the SQL that compares it with given values.

use keld_pipes::mysql::{ColumnDefinition, quoted_name};

use super::connection::{MySqlConnection, literal};
use super::packets::MySqlError;

/// A column of a [`TableKey`].
pub(super) struct KeyColumn {
    pub(super) name: String,
    /// Its `DATA_TYPE` in `information_schema`.
    pub(super) data_type: String,
}

/// The key columns in index order. A table without a key has none.
#[derive(Default)]
pub(super) struct TableKey(pub(super) Vec<KeyColumn>);

impl KeyColumn {
    /// Whether the index sorts the values as numbers, as it does those of `ENUM` and `SET`.
    fn is_number(&self) -> bool {
        self.data_type.ends_with("int")
            || ["decimal", "float", "double", "bit", "year", "enum", "set"]
                .contains(&self.data_type.as_str())
    }

    fn is_binary(&self) -> bool {
        self.data_type.ends_with("binary") || self.data_type.ends_with("blob")
    }

    /// The expression whose text [`Self::literal`] turns back into the value.
    fn expression(&self) -> String {
        let name = quoted_name(&self.name);
        match self.data_type.as_str() {
            // The server prints only six digits of a `FLOAT`.
            "float" | "double" => format!("{name} + 0e0"),
            _ if self.is_number() => format!("{name} + 0"),
            _ if self.is_binary() => format!("HEX({name})"),
            _ => name,
        }
    }

    /// A value that only a copy has can be any text. It then matches no row.
    fn literal(&self, text: &str) -> String {
        if self.is_binary() {
            return format!("UNHEX({})", literal(text.trim_start_matches("\\x")));
        }
        if !self.is_number() {
            return literal(text);
        }
        // A quoted number could be compared as a `DOUBLE`.
        if text.parse::<f64>().is_ok_and(f64::is_finite) { text } else { "NULL" }.to_owned()
    }
}

impl TableKey {
    /// Reads the key of a table that has these `columns`.
    pub(super) async fn read(
        connection: &mut MySqlConnection,
        (database, table): (&str, &str),
        columns: &[ColumnDefinition],
    ) -> Result<Self, MySqlError> {
        let filter =
            format!("TABLE_SCHEMA = {} AND TABLE_NAME = {}", literal(database), literal(table));
        let types = format!(
            "SELECT COLUMN_NAME, DATA_TYPE FROM information_schema.COLUMNS WHERE {filter} \
             ORDER BY ORDINAL_POSITION"
        );
        let mut types = connection.rows::<2>(&types).await?;
        // Without a primary key, the key is a unique index, and its columns stay in table order.
        let primary = format!(
            "SELECT COLUMN_NAME FROM information_schema.STATISTICS WHERE {filter} \
             AND INDEX_NAME = 'PRIMARY' ORDER BY SEQ_IN_INDEX"
        );
        let primary: Vec<String> = connection.rows::<1>(&primary).await?.into_flattened();

        types.retain(|[name, _]| columns.iter().any(|it| it.is_key && it.name == *name));
        types.sort_by_key(|[name, _]| primary.iter().position(|it| it == name));
        Ok(Self(types.into_iter().map(|[name, data_type]| KeyColumn { name, data_type }).collect()))
    }

    /// The `SELECT` list whose texts the conditions take.
    pub(super) fn select_list(&self) -> String {
        self.0.iter().map(KeyColumn::expression).collect::<Vec<_>>().join(", ")
    }

    /// The `ORDER BY` clause with `direction`, which is `ASC` or `DESC`.
    pub(super) fn order(&self, direction: &str) -> String {
        let part = |column: &KeyColumn| format!("{} {direction}", quoted_name(&column.name));
        format!("ORDER BY {}", self.0.iter().map(part).collect::<Vec<_>>().join(", "))
    }

    /// The condition that the key is equal to `values`.
    pub(super) fn equal_to(&self, values: &[String]) -> String {
        let part = |(column, value): (&KeyColumn, &String)| {
            format!("{} = {}", quoted_name(&column.name), column.literal(value))
        };
        self.0.iter().zip(values).map(part).collect::<Vec<_>>().join(" AND ")
    }

    /// The condition that compares the key with `values` by `operator`, which is `<`, `>` or `>=`.
    pub(super) fn compared_to(&self, operator: &str, values: &[String]) -> String {
        // MySQL does not use an index for a comparison of tuples.
        let strict = operator.trim_end_matches('=');
        let mut condition = if strict == operator { "FALSE" } else { "TRUE" }.to_owned();
        for (column, value) in self.0.iter().zip(values).rev() {
            let name = quoted_name(&column.name);
            let value = column.literal(value);
            condition = format!("({name} {strict} {value} OR {name} = {value} AND {condition})");
        }
        condition
    }
}
