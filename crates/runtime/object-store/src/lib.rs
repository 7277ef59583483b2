//! One interface to S3, Google Cloud Storage, Azure and local directories.
//!
//! [`open`] returns an [`ObjectStore`]. `docs/design/object-store.md` lists its guarantees.

mod adapter;
mod config;
mod error;
mod hedged;
mod http_client;
mod metered;
mod open_uploads;
mod remote;
mod signer;
pub mod sim;
mod store;

pub use config::{AwsRole, Backend, StoreConfig, open};
pub use error::StoreError;
pub use hedged::HedgedStore;
pub use metered::{MeteredStore, RequestCounts};
pub use remote::open_remote;
pub use signer::AwsSigner;
pub use store::{ObjectInfo, ObjectStore, Upload};

#[cfg(test)]
mod tests;
