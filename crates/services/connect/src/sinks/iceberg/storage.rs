//! Opens the object store that the settings of a `table` sink name: a local directory or S3.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use keld_config::SslOptions;
use keld_object_store::{Backend, ObjectStore, StoreConfig};
use keld_pipes::Options;

use crate::worker_context::WorkerContext;

/// The timeout of one read or write in the storage of the Iceberg tables. It allows for the
/// transfer of a large file.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Opens the storage for the sink's Iceberg tables, at the location in the setting `sink.location`.
pub(super) async fn open(
    worker: &WorkerContext,
    options: &Options,
) -> Result<Arc<dyn ObjectStore>, String> {
    let location = options.text("location").trim_end_matches('/');
    let optional = |name: &str| Some(options.text(name)).filter(|text| !text.is_empty());
    let (backend, prefix, tls) = if let Some(rest) = location.strip_prefix("s3://") {
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let backend = Backend::S3 {
            bucket: bucket.to_owned(),
            region: options.text("s3.region").to_owned(),
            endpoint: optional("s3.endpoint").map(str::to_owned),
            key_id: options.text("s3.key").to_owned(),
            secret_key: options.text("s3.secret").into(),
            session_token: optional("s3.session.token").map(Into::into),
        };
        (backend, prefix, worker.outbound_tls(options)?)
    } else {
        let root = PathBuf::from(location);
        if !root.is_absolute() || location.contains("://") {
            let advice = "must be an absolute directory or s3://BUCKET/PREFIX";
            return Err(format!("sink.location={location} {advice}"));
        }
        worker.folders.check(&root)?;
        (Backend::Directory(root), "", SslOptions::default())
    };
    let config = StoreConfig { backend, prefix: prefix.to_owned(), tls, timeout: TIMEOUT };
    let env = worker.env.clone();
    let store = worker.env.block("open a store", move || keld_object_store::open(&env, &config));
    let store = store.await.ok_or("internal error while opening sink.location")?;
    store.map_err(|error| format!("sink.location: {error}"))
}
