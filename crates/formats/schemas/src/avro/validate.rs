//! Validates Avro binary data or skips it, without building a value.

use super::decode::{NO_BRANCH, NO_SYMBOL, Reader, invalid, within};
use super::{AvroSchema, Kind, TypeId};
use crate::SchemaError;
use crate::json::DEPTH_MAX;

impl AvroSchema {
    /// Checks that `bytes` is a valid encoding of a value of this schema.
    pub fn check_data(&self, bytes: &[u8]) -> Result<(), SchemaError> {
        if self.is_raw_bytes() {
            return Ok(());
        }
        let mut reader = Reader::new(self, bytes);
        reader.skip::<true>(self.root(), 0)?;
        reader.end()
    }
}

impl Reader<'_> {
    /// Passes over a value. `IS_STRICT` also checks what does not decide the value's length.
    pub(super) fn skip<const IS_STRICT: bool>(
        &mut self,
        of: TypeId,
        depth: usize,
    ) -> Result<(), SchemaError> {
        let left =
            self.values_left.checked_sub(usize::from(IS_STRICT)).filter(|_| depth <= DEPTH_MAX);
        self.values_left =
            left.ok_or_else(|| invalid("the data has too many or too deeply nested values"))?;

        let kind = &self.schema.get(of).kind;
        match kind {
            Kind::Null => Ok(()),
            Kind::Boolean => match self.take(1)? {
                byte @ [2..=255] if IS_STRICT => {
                    Err(invalid(format!("{byte:?} is not a valid boolean")))
                }
                _ => Ok(()),
            },
            Kind::Int if IS_STRICT => {
                let value = self.long()?;
                let too_large = |_| invalid(format!("{value} is out of range for int"));
                i32::try_from(value).map(drop).map_err(too_large)
            }
            Kind::Int | Kind::Long => self.long().map(drop),
            Kind::Float => self.take(4).map(drop),
            Kind::Double => self.take(8).map(drop),
            Kind::Fixed(_, size) => self.take(*size).map(drop),
            Kind::String if IS_STRICT => self.text().map(drop),
            Kind::Bytes | Kind::String => self.bytes().map(drop),
            Kind::Enum(_, choices) => self.choice(&choices.symbols, NO_SYMBOL).map(drop),
            Kind::Union(branches) => {
                let (_, of) = self.choice(branches, NO_BRANCH)?;
                self.skip::<IS_STRICT>(*of, depth + 1)
            }
            Kind::Record(_, record) => record.fields.iter().try_for_each(|field| {
                self.skip::<IS_STRICT>(field.of, depth + 1).map_err(|it| within(field, it))
            }),
            Kind::Array(item) | Kind::Map(item) => self.each_item(|reader| {
                match kind {
                    Kind::Map(_) if IS_STRICT => reader.text().map(drop)?,
                    Kind::Map(_) => reader.bytes().map(drop)?,
                    _ => {}
                }
                reader.skip::<IS_STRICT>(*item, depth + 1)
            }),
        }
    }
}
