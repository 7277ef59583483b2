//! The column types that the source supports, as both the catalog and the binlog describe them.

use encoding_rs::Encoding;

use crate::postgres::{Column, Type};

/// A column of a MySQL table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ColumnDefinition {
    /// The column name.
    pub name: String,
    /// Whether the column is part of the primary key.
    pub is_key: bool,
    pub(super) of: ColumnType,
}

/// The reason why the source cannot capture a table.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnsupportedTable {
    /// The source cannot decode the text of a column.
    #[error("column {column} has the unsupported character set {charset}: convert it to utf8mb4")]
    Charset {
        /// The column name.
        column: String,
        /// The name of the character set.
        charset: String,
    },
    /// The source cannot decode the values of a column.
    #[error("column {column} has the unsupported type {full_type}")]
    ColumnType {
        /// The column name.
        column: String,
        /// The type as `COLUMN_TYPE` has it.
        full_type: String,
    },
    /// The table has MariaDB's system versioning.
    #[error("system versioning is not supported")]
    SystemVersioning,
    /// The table has no primary key, and this storage engine is not InnoDB.
    #[error("engine {0} has no consistent snapshots: add a primary key")]
    EngineWithoutKey(String),
    /// `source.exclude.columns` matches this key column.
    #[error("column {0} is in its key: remove it from source.exclude.columns")]
    ExcludedKey(String),
    /// A cascade can reach the table through this one, whose foreign keys the user may not read.
    #[error(
        "a cascade can reach it through table {0}, which the user may not read: grant SELECT on it"
    )]
    HiddenParent(String),
}

/// Time types hold their number of fractional digits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ColumnType {
    Integer {
        bytes: usize,
        is_unsigned: bool,
    },
    Year,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Bit(usize),
    Date,
    Time(u8),
    DateTime(u8),
    Timestamp(u8),
    /// Also `ENUM` and `SET`.
    Text,
    Binary,
    Json,
    Geometry,
    Point,
    Vector,
    /// MariaDB's `UUID`, which the binlog describes as `BINARY(16)`.
    Uuid,
    /// MariaDB's `INET4` and `INET6`, which the binlog describes as `BINARY`.
    Inet,
}

/// Quotes the name of a database, table or column.
pub fn quoted_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// The decoder for a character set, unless it would give other characters than the server does.
pub(super) fn encoding(charset: &str) -> Option<&'static Encoding> {
    Some(match charset {
        "utf8mb4" | "utf8mb3" | "utf8" | "ascii" | "binary" => encoding_rs::UTF_8,
        "utf16" | "ucs2" => encoding_rs::UTF_16BE,
        "utf16le" => encoding_rs::UTF_16LE,
        "latin1" => encoding_rs::WINDOWS_1252,
        "latin2" => encoding_rs::ISO_8859_2,
        "latin7" => encoding_rs::ISO_8859_13,
        "cp1250" => encoding_rs::WINDOWS_1250,
        "cp1251" => encoding_rs::WINDOWS_1251,
        "cp1257" => encoding_rs::WINDOWS_1257,
        "koi8r" => encoding_rs::KOI8_R,
        "gbk" => encoding_rs::GBK,
        "cp932" => encoding_rs::SHIFT_JIS,
        "euckr" => encoding_rs::EUC_KR,
        _ => return None,
    })
}

impl ColumnDefinition {
    /// The fields of `information_schema.COLUMNS` that [`Self::of_catalog`] takes.
    pub const CATALOG_FIELDS: &'static str = "COLUMN_NAME, DATA_TYPE, COLUMN_TYPE, \
        CHARACTER_SET_NAME, COLUMN_KEY, \
        COALESCE(DATETIME_PRECISION, NUMERIC_PRECISION), NUMERIC_SCALE";

    /// Reads a row of the catalog. The error says why the column cannot be captured.
    pub fn of_catalog(fields: &[String; 7]) -> Result<Self, UnsupportedTable> {
        let [name, data_type, full_type, charset, key, precision, scale] = fields;
        if !charset.is_empty() && encoding(charset).is_none() {
            return Err(UnsupportedTable::Charset {
                column: name.clone(),
                charset: charset.clone(),
            });
        }

        let unsupported =
            || UnsupportedTable::ColumnType { column: name.clone(), full_type: full_type.clone() };
        let precision: u8 = precision.parse().unwrap_or_default();
        let integer =
            |bytes| ColumnType::Integer { bytes, is_unsigned: full_type.contains("unsigned") };
        let of = match data_type.as_str() {
            // MariaDB marks compressed columns and old time formats with a comment.
            _ if full_type.ends_with("*/") => return Err(unsupported()),
            "tinyint" => integer(1),
            "smallint" => integer(2),
            "mediumint" => integer(3),
            "int" => integer(4),
            "bigint" => integer(8),
            "year" => ColumnType::Year,
            "float" => ColumnType::Float,
            "double" => ColumnType::Double,
            "decimal" => {
                ColumnType::Decimal { precision, scale: scale.parse().unwrap_or_default() }
            }
            "bit" => ColumnType::Bit(precision.into()),
            "date" => ColumnType::Date,
            "time" => ColumnType::Time(precision),
            "datetime" => ColumnType::DateTime(precision),
            "timestamp" => ColumnType::Timestamp(precision),
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" | "enum"
            | "set" => ColumnType::Text,
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => {
                ColumnType::Binary
            }
            "json" => ColumnType::Json,
            "point" => ColumnType::Point,
            "geometry" | "linestring" | "polygon" | "multipoint" | "multilinestring"
            | "multipolygon" | "geomcollection" | "geometrycollection" => ColumnType::Geometry,
            "vector" => ColumnType::Vector,
            "uuid" => ColumnType::Uuid,
            "inet4" | "inet6" => ColumnType::Inet,
            _ => return Err(unsupported()),
        };
        Ok(Self { name: name.clone(), is_key: key == "PRI", of })
    }

    /// The expression with which a snapshot selects the column.
    pub fn select_expression(&self) -> String {
        let name = quoted_name(&self.name);
        match self.of {
            // The server prints only six digits of a `FLOAT`.
            ColumnType::Float | ColumnType::Double => format!("{name} + 0e0"),
            // This removes the padding of `ZEROFILL`.
            ColumnType::Decimal { .. } => format!("{name} + 0"),
            ColumnType::Uuid | ColumnType::Inet => format!("UNHEX(HEX({name}))"),
            _ => name,
        }
    }

    /// The column with the PostgreSQL type that holds its values and has the same encoding in
    /// change events. Sinks and SQL know source columns by these types.
    pub fn portable(&self) -> Column {
        let numeric =
            |precision: u8, scale: u8| (1700, (i32::from(precision) << 16) + i32::from(scale) + 4);
        let (id, modifier) = match self.of {
            ColumnType::Integer { bytes, is_unsigned } => match bytes + usize::from(is_unsigned) {
                ..=2 => (21, -1),
                3..=4 => (23, -1),
                5..=8 => (20, -1),
                _ => numeric(20, 0),
            },
            ColumnType::Year => (23, -1),
            ColumnType::Float => (700, -1),
            ColumnType::Double => (701, -1),
            ColumnType::Decimal { precision, scale } => numeric(precision, scale),
            ColumnType::Bit(1) => (16, -1),
            ColumnType::Bit(_) | ColumnType::Binary => (17, -1),
            ColumnType::Date => (1082, -1),
            // An `interval`, because a `TIME` can be negative or longer than a day.
            ColumnType::Time(_) => (1186, -1),
            ColumnType::DateTime(digits) => (1114, i32::from(digits)),
            ColumnType::Timestamp(digits) => (1184, i32::from(digits)),
            ColumnType::Text | ColumnType::Inet => (25, -1),
            ColumnType::Json | ColumnType::Geometry | ColumnType::Point => (3802, -1),
            ColumnType::Vector => (1021, -1),
            ColumnType::Uuid => (2950, -1),
        };
        Column { name: self.name.clone(), of: Type { id, modifier }, is_key: self.is_key }
    }
}
