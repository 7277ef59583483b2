//! Reads the fields of a Kafka message in place, without allocating.

use anyhow::{Context, bail};

/// The unread part of a message without tagged fields. Reading past its end is an error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(crate) fn take(&mut self, length: usize) -> anyhow::Result<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(length).context("a truncated message")?;
        self.0 = rest;
        Ok(head)
    }

    fn array<const N: usize>(&mut self) -> anyhow::Result<[u8; N]> {
        Ok(self.take(N)?.try_into()?)
    }

    pub(crate) fn i16(&mut self) -> anyhow::Result<i16> {
        Ok(i16::from_be_bytes(self.array()?))
    }

    pub(crate) fn i32(&mut self) -> anyhow::Result<i32> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    pub(crate) fn i64(&mut self) -> anyhow::Result<i64> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    /// A null string is read as empty.
    pub(crate) fn string(&mut self) -> anyhow::Result<&'a [u8]> {
        let length = self.i16()?;
        self.take(usize::try_from(length).unwrap_or(0))
    }

    /// Null bytes are read as empty.
    pub(crate) fn bytes(&mut self) -> anyhow::Result<&'a [u8]> {
        let length = self.i32()?;
        self.take(usize::try_from(length).unwrap_or(0))
    }

    /// Reads the length of an array of `what`, which must be 1.
    pub(crate) fn one(&mut self, what: &str) -> anyhow::Result<()> {
        match self.i32()? {
            1 => Ok(()),
            count => bail!("{count} {what} in a message, expected one"),
        }
    }
}
