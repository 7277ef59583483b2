//! Compiles the option `keep` of a materialized view.

use std::sync::Arc;

use keld_sql_engine::Result;
use keld_streams::BatchOutput;

use super::Compiler;
use super::flow::Flow;
use crate::changes::{Origin, RowCodec};
use crate::operators::expiry::Expiry;

impl<'t> Compiler<'t, '_> {
    /// Limits the rows of a topic's scan to those of the last `keep_ms`, if that applies.
    pub(super) fn expiring(&mut self, scan: Flow<'t>) -> Result<Flow<'t>> {
        let Some(keep_ms) = self.keep_ms.filter(|_| self.is_materialized) else { return Ok(scan) };
        self.uses_keep = true;

        let schema = Arc::clone(&scan.schema);
        let codec = RowCodec::numbered(&schema, "")?;
        let name = self.add_stage("expiry", &codec.describe());
        let encoder = codec.clone();
        let rows = scan.finish(true, move |changes, timestamps| {
            let rows = changes.origins.iter().zip(encoder.encode(&changes.rows)?);
            let outputs = rows.map(|(Origin { input, weight, id, .. }, value)| BatchOutput {
                input: *input,
                key: id.clone(),
                value: if *weight > 0 { value } else { bytes::Bytes::new() },
                timestamp: timestamps[*input],
            });
            Ok(outputs.collect())
        });

        // State in the input's own tasks would keep that topic from getting more partitions.
        let changes = rows.repartition(&name).process(&name, Expiry { keep_ms });
        Ok(Flow::of_changes(changes, codec, schema, true))
    }
}
