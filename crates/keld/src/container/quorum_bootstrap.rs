//! Decides whether a controller with an empty volume founds a dynamic quorum or joins one.

use anyhow::Context as _;
use keld_config::NodeConfig;

use crate::start;

/// Drops the initial controllers from `arguments` if the quorum already runs and the controller
/// joins by itself. With them, a replaced volume would get the directory ID of the lost one, and
/// the quorum would count on records that it no longer has.
pub(super) fn format_arguments(
    config: &NodeConfig,
    mut arguments: Vec<String>,
) -> anyhow::Result<Vec<String>> {
    let Some(at) = arguments.iter().position(|it| it == "--initial-controllers" || it == "-I")
    else {
        return Ok(arguments);
    };
    if !config.quorum.auto_join_enable || config.metadata_log_dir.join("meta.properties").exists() {
        return Ok(arguments);
    }

    let runtime = start::runtime()?;
    let search = keld_broker::has_running_quorum(&runtime.env(), config);
    if runtime.block_on(search).context("cannot look for a running quorum")? {
        arguments.drain(at..arguments.len().min(at + 2));
        arguments.push("--no-initial-controllers".to_owned());
    }
    Ok(arguments)
}
