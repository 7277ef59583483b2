//! Cluster operations that the command line and the console share, with typed reports.

pub mod archive;
pub mod cluster;
pub mod diagnostics;
pub mod failure;
pub mod files;
pub mod format;
pub mod hanging;
pub mod json_record;
pub mod measure;
pub mod moment;
pub mod pipes;
pub mod registry;
pub mod report;
pub mod schemas;
pub mod search;
pub mod shared;
pub mod slow;
pub mod stop;
pub mod text;
pub mod throttle;
