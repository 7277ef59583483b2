//! Values that begin with the id of a schema, as text and back.

use bytes::Bytes;
use keld_client::{Client, SchemaFault};
use keld_schemas::Schema;
use keld_schemas::json::Json;

use crate::failure::Failure;

/// How values are shown and taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub(crate) enum ValueFormat {
    /// As they are.
    #[default]
    Raw,
    /// Avro by its schema, as JSON.
    Avro,
    /// By the schema where a value names one, else as it is.
    Auto,
}

impl From<SchemaFault> for Failure {
    fn from(fault: SchemaFault) -> Self {
        match fault {
            SchemaFault::Client(error) => error.into(),
            SchemaFault::Value(reason) => Self::failed(reason),
        }
    }
}

/// The schemas of the default context.
#[derive(Debug)]
pub(crate) struct Schemas(keld_client::Schemas);

impl Schemas {
    /// Reads nothing yet; `None` where values stay as they are.
    pub(crate) fn new(client: &Client, format: ValueFormat) -> Option<Self> {
        (format != ValueFormat::Raw).then(|| Self(keld_client::Schemas::new(client)))
    }

    /// A value for people: decoded, or a line that says why not; with `Auto` as it is.
    pub(crate) async fn shown(
        &mut self,
        format: ValueFormat,
        value: Bytes,
    ) -> Result<Bytes, Failure> {
        match self.decode(&value).await {
            Ok(text) => Ok(text.into()),
            Err(Failure::Failed { .. }) if format == ValueFormat::Auto => Ok(value),
            Err(Failure::Failed { message, .. }) => Ok(format!("(not decoded: {message})").into()),
            Err(failure) => Err(failure),
        }
    }

    /// The id of the schema that data name, where they do; ids begin with 1.
    pub(crate) fn id_of(data: &[u8]) -> Option<i32> {
        keld_client::Schemas::id_of(data)
    }

    /// Why data are not decoded whose schema nobody has registered.
    pub(crate) fn not_known(id: i64) -> String {
        keld_client::Schemas::not_known(id)
    }

    /// A value by the schema that it names.
    pub(crate) async fn decode(&mut self, value: &[u8]) -> Result<String, Failure> {
        Ok(self.0.decode(value).await?.0)
    }

    /// A value that was given as JSON, by the latest schema of its subject.
    pub(crate) async fn written(
        &mut self,
        format: ValueFormat,
        subject: &str,
        value: &[u8],
    ) -> Result<Bytes, Failure> {
        let id = self.0.latest(subject).await?.ok_or_else(|| {
            Failure::failed(format!("{subject} has no schema"))
                .with_hint(format!("register one: keld schema register {subject} FILE"))
        })?;
        let text = String::from_utf8_lossy(value);
        let json = Json::parse(&text)
            .map_err(|error| Failure::failed(format!("`{text}` is not JSON: {error}")))?;
        let refused =
            |error| Failure::failed(format!("`{text}` is not as {subject} has it: {error}"));
        let mut bytes = vec![0];
        bytes.extend_from_slice(&i32::try_from(id).unwrap_or_default().to_be_bytes());
        match &*self.0.schema(id).await? {
            Schema::Avro(schema) => bytes.extend(schema.write(&json).map_err(refused)?),
            _ if format == ValueFormat::Avro => {
                return Err(Failure::failed(format!("the schema of {subject} is not Avro"))
                    .with_hint("use --value-format auto"));
            }
            Schema::Json(schema) => match schema.problem(&json) {
                None => bytes.extend_from_slice(value),
                Some(problem) => {
                    let message = format!("`{text}` is not as {subject} has it: {problem}");
                    return Err(Failure::failed(message));
                }
            },
            Schema::Protobuf(schema) => {
                // The first message of the file.
                bytes.push(0);
                bytes.extend(schema.write(&json).map_err(refused)?);
            }
        }
        Ok(bytes.into())
    }
}
