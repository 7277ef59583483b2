//! Computes the JSON that a change event must have for a value, from the server's text for it.
//!
//! The source's own conversion is not used, because `verify` would repeat its mistakes.

use std::net::IpAddr;

use jiff::SignedDuration;
use jiff::civil::DateTime;
use keld_pipes::mysql::quoted_name;
use keld_types::base64;
use serde_json::{Value, json};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// A column as `information_schema.COLUMNS` describes it.
pub(super) struct CatalogColumn {
    pub(super) name: String,
    data_type: String,
    /// The fractional digits of a time, or the length of a `BIT`.
    precision: usize,
}

impl CatalogColumn {
    /// The `SELECT` list for [`Self::new`].
    pub(super) const FIELDS: &'static str =
        "COLUMN_NAME, DATA_TYPE, COALESCE(DATETIME_PRECISION, NUMERIC_PRECISION)";

    pub(super) fn new([name, data_type, precision]: [String; 3]) -> Self {
        let precision = precision.parse().unwrap_or_default();
        Self { name, data_type, precision }
    }

    /// The expression whose result [`Self::value`] reads.
    pub(super) fn sql(&self) -> String {
        let name = quoted_name(&self.name);
        match self.data_type.as_str() {
            // The server prints only six digits of a `FLOAT`, and pads a `ZEROFILL` decimal.
            "float" | "double" => format!("{name} + 0e0"),
            "decimal" => format!("{name} + 0"),
            "bit" => format!("CAST({name} AS UNSIGNED)"),
            _ => name,
        }
    }

    /// Reads a result that is not `NULL`. Returns `None` if it is malformed.
    pub(super) fn value(&self, bytes: &[u8]) -> Option<Value> {
        let text = String::from_utf8_lossy(bytes);
        let shortest = |float: f32| Value::from(format!("{float:e}").parse::<f64>().ok());
        Some(match self.data_type.as_str() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year" => {
                text.parse::<i128>().ok()?.to_string().parse().ok()?
            }
            "float" => shortest(text.parse().ok()?),
            "double" => text.parse::<f64>().ok()?.into(),
            "vector" => bytes
                .as_chunks::<4>()
                .0
                .iter()
                .map(|it| shortest(f32::from_le_bytes(*it)))
                .collect(),
            "bit" if self.precision == 1 => (text == "1").into(),
            "bit" => {
                let bits = text.parse::<u64>().ok()?.to_le_bytes();
                base64::encode(bits.get(..self.precision.div_ceil(8))?).into()
            }
            "time" => i64::try_from(text.parse::<SignedDuration>().ok()?.as_micros()).ok()?.into(),
            "date" | "datetime" | "timestamp" => match text.parse::<DateTime>() {
                Ok(time) => self.instant(time)?,
                // No calendar has the date.
                Err(_) => Value::Null,
            },
            "inet4" | "inet6" => text.parse::<IpAddr>().ok()?.to_string().into(),
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => {
                base64::encode(bytes).into()
            }
            "point" | "geometry" | "linestring" | "polygon" | "multipoint" | "multilinestring"
            | "multipolygon" | "geomcollection" | "geometrycollection" => self.geometry(bytes)?,
            _ => text.into(),
        })
    }

    fn instant(&self, time: DateTime) -> Option<Value> {
        let elapsed = time.duration_since(EPOCH);
        Some(match (self.data_type.as_str(), self.precision) {
            ("date", _) => (elapsed.as_hours() / 24).into(),
            ("timestamp", digits) => format!("{time:.digits$}Z").into(),
            (_, 0..=3) => i64::try_from(elapsed.as_millis()).ok()?.into(),
            _ => i64::try_from(elapsed.as_micros()).ok()?.into(),
        })
    }

    /// The server sends the SRID, and then the well-known binary (WKB) form.
    fn geometry(&self, bytes: &[u8]) -> Option<Value> {
        let (srid, shape) = bytes.split_first_chunk::<4>().unwrap_or((&[0; 4], bytes));
        let srid = Some(u32::from_le_bytes(*srid)).filter(|it| *it != 0);
        let wkb = base64::encode(shape);
        if self.data_type != "point" || shape.is_empty() {
            return Some(json!({ "wkb": wkb, "srid": srid, "extensions": null }));
        }

        let (rest, y) = shape.split_last_chunk::<8>()?;
        let [x, y] = [*rest.last_chunk::<8>()?, *y].map(f64::from_le_bytes);
        Some(json!({ "x": x, "y": y, "wkb": wkb, "srid": srid }))
    }
}
