//! Sends the result of `COPY … TO STDOUT`, with one message per row.

use std::sync::Arc;

use keld_sql_engine::ErrorKind;
use keld_sql_engine::statement::{CopyFormat, CopyOut, Statement};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};
use pgwire::messages::response::CommandComplete;

use super::data_rows;
use super::encoding;
use super::socket::{Failed, Socket};
use crate::executor::{Executor, Response};

/// The signature of the binary format, its flags and the length of its extensions.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

pub(super) async fn send(
    socket: &mut Socket,
    executor: &mut Executor,
    copy: &CopyOut,
) -> Result<(), Failed> {
    let context = executor.session.begin();
    let query = Statement::Query(copy.query.clone());
    let Response::Rows(mut rows) = executor.execute(&context, &query).await? else {
        return Err(ErrorKind::Invalid.error("COPY needs a query").into());
    };

    let is_binary = copy.format == CopyFormat::Binary;
    let fields = encoding::fields(&rows.schema(), &[is_binary.into()])?;
    let columns = i16::try_from(fields.len())
        .map_err(|_| ErrorKind::Limit.error("the result has too many columns for COPY"))?;
    let formats = vec![i16::from(is_binary); fields.len()];
    let response = CopyOutResponse::new(is_binary.into(), columns, formats);
    socket.send(Backend::CopyOutResponse(response)).await?;
    if copy.has_header {
        socket.send(data(line(copy, fields.iter().map(|it| Some(it.name().as_bytes()))))).await?;
    }

    // Drivers expect the binary header in the message of the first row.
    let mut header = if is_binary { BINARY_HEADER } else { &[] };
    let mut count = 0_u64;
    while let Some(batch) = rows.next().await? {
        for row in data_rows::encode(encoding::sendable(&batch)?, Arc::clone(&fields))? {
            let row = row?.data;
            let bytes = match is_binary {
                true => {
                    [std::mem::take(&mut header), &columns.to_be_bytes()[..], &row[..]].concat()
                }
                false => line(copy, values(&row)),
            };
            socket.send(data(bytes)).await?;
            count += 1;
        }
    }
    if is_binary {
        socket.send(data([header, &(-1_i16).to_be_bytes()[..]].concat())).await?;
    }

    socket.send(Backend::CopyDone(CopyDone::new())).await?;
    socket.warn(context.progress().notices()).await?;
    Ok(socket.send(Backend::CommandComplete(CommandComplete::new(format!("COPY {count}")))).await?)
}

fn data(bytes: Vec<u8>) -> Backend {
    Backend::CopyData(CopyData::new(bytes.into()))
}

/// The values of a DataRow message. Each has a length of 4 bytes, which is -1 for a null.
fn values(mut row: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    std::iter::from_fn(move || {
        let (length, rest) = row.split_first_chunk::<4>()?;
        let length = usize::try_from(i32::from_be_bytes(*length)).ok();
        let (value, rest) = rest.split_at_checked(length.unwrap_or(0))?;
        row = rest;
        Some(length.map(|_| value))
    })
}

/// One line in the text format or in CSV.
fn line<'v>(copy: &CopyOut, values: impl Iterator<Item = Option<&'v [u8]>>) -> Vec<u8> {
    let mut line = Vec::new();
    for (index, value) in values.enumerate() {
        line.extend((index > 0).then_some(copy.delimiter));
        match value {
            None => line.extend_from_slice(copy.null.as_bytes()),
            Some(value) if copy.format == CopyFormat::Csv => quote(copy, value, &mut line),
            Some(value) => escape(copy, value, &mut line),
        }
    }
    line.push(b'\n');
    line
}

fn quote(copy: &CopyOut, value: &[u8], line: &mut Vec<u8>) {
    let is_special = |byte: &u8| b"\"\r\n".contains(byte) || *byte == copy.delimiter;
    // `\.` would end the data for psql.
    if value != copy.null.as_bytes() && value != b"\\." && !value.iter().any(is_special) {
        line.extend_from_slice(value);
        return;
    }

    line.push(b'"');
    for byte in value {
        line.extend((*byte == b'"').then_some(b'"'));
        line.push(*byte);
    }
    line.push(b'"');
}

fn escape(copy: &CopyOut, value: &[u8], line: &mut Vec<u8>) {
    for &byte in value {
        match byte {
            b'\n' => line.extend_from_slice(b"\\n"),
            b'\r' => line.extend_from_slice(b"\\r"),
            b'\t' => line.extend_from_slice(b"\\t"),
            _ if byte == b'\\' || byte == copy.delimiter => line.extend([b'\\', byte]),
            _ => line.push(byte),
        }
    }
}
