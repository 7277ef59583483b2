//! Validates Avro binary data without building a value, since brokers do this for every record.

use super::decode::{Reader, within};
use super::{AvroSchema, Kind, TypeId};
use crate::SchemaError;
use crate::json::DEPTH_MAX;

/// Validating Avro data may visit one value per input byte, plus this number of values. The limit
/// is needed because a schema can describe exponentially many values that take zero bytes.
const VALUES_MAX: usize = 1_000_000;

impl AvroSchema {
    /// Checks that `bytes` is a valid encoding of a value of this schema.
    pub fn check_data(&self, bytes: &[u8]) -> Result<(), SchemaError> {
        if self.is_raw_bytes() {
            return Ok(());
        }
        let mut checker =
            Checker { reader: Reader::new(self, bytes), values_left: bytes.len() + VALUES_MAX };
        checker.value(self.root(), 0)?;
        checker.reader.end()
    }
}

struct Checker<'a> {
    reader: Reader<'a>,
    values_left: usize,
}

impl Checker<'_> {
    fn value(&mut self, of: TypeId, depth: usize) -> Result<(), SchemaError> {
        let left = self.values_left.checked_sub(1).filter(|_| depth <= DEPTH_MAX);
        let reason = || SchemaError::new("", "the data has too many or too deeply nested values");
        self.values_left = left.ok_or_else(reason)?;
        let schema = self.reader.schema;
        let reader = &mut self.reader;
        let wrong = |reason: String| Err(SchemaError::new("", reason));
        match &schema.get(of).kind {
            Kind::Null => {}
            Kind::Boolean => {
                let byte = reader.take(1)?;
                if !matches!(byte, [0 | 1]) {
                    return wrong(format!("{byte:?} is not a valid boolean"));
                }
            }
            Kind::Int => {
                let value = reader.long()?;
                if i32::try_from(value).is_err() {
                    return wrong(format!("{value} is out of range for int"));
                }
            }
            Kind::Long => {
                reader.long()?;
            }
            Kind::Float => {
                reader.take(4)?;
            }
            Kind::Double => {
                reader.take(8)?;
            }
            Kind::Fixed(_, size) => {
                reader.take(*size)?;
            }
            Kind::Bytes => {
                reader.bytes()?;
            }
            Kind::String => self.string()?,
            Kind::Enum(_, found) => {
                let place = reader.length()?;
                if place >= found.symbols.len() {
                    return wrong(format!("the enum has no symbol with index {place}"));
                }
            }
            Kind::Union(branches) => {
                let place = reader.length()?;
                match branches.get(place) {
                    Some(branch) => self.value(*branch, depth + 1)?,
                    None => return wrong(format!("the union has no branch with index {place}")),
                }
            }
            Kind::Record(_, record) => {
                for field in &record.fields {
                    self.value(field.of, depth + 1).map_err(|error| within(field, error))?;
                }
            }
            Kind::Array(of) => {
                while let Some(count) = self.reader.block()? {
                    for _ in 0..count {
                        self.value(*of, depth + 1)?;
                    }
                }
            }
            Kind::Map(of) => {
                while let Some(count) = self.reader.block()? {
                    for _ in 0..count {
                        self.string()?;
                        self.value(*of, depth + 1)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn string(&mut self) -> Result<(), SchemaError> {
        let text = std::str::from_utf8(self.reader.bytes()?);
        text.map(drop).map_err(|_| SchemaError::new("", "invalid UTF-8"))
    }
}
