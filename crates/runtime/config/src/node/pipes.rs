//! Pipes that this broker runs.

use std::path::PathBuf;

use crate::error::ConfigError;
use crate::listener::SecurityProtocol;
use crate::parsed::Parsed;
use crate::properties::Properties;
use crate::protection::{OfListener, SslOptions};

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PipesConfig {
    /// `keld.pipes.enable`
    pub is_enabled: bool,
    /// `keld.pipes.folders`
    pub folders: Vec<PathBuf>,
    /// TLS of what they listen at by `https://` and `tls://`: as for all that is served over HTTP.
    pub https: Option<SslOptions>,
}

impl PipesConfig {
    pub(super) fn new(parsed: &Parsed, given: &Properties) -> Result<Self, ConfigError> {
        if !parsed.boolean("keld.pipes.enable") {
            return Ok(Self::default());
        }
        Ok(Self {
            is_enabled: true,
            folders: parsed.list("keld.pipes.folders").iter().map(PathBuf::from).collect(),
            https: OfListener::new("https", SecurityProtocol::Ssl, given)?.protection()?.ssl,
        })
    }
}
