//! Connects a script to a broker or to the active controller.

use keld_client::{Admin, ClientConfig};
use keld_config::Properties;
use keld_env::{Address, Env};

use crate::options::Options;
use keld_ops::command_error::Failure;
use keld_ops::shared_arguments::{admin, client_config};

/// Creates an admin client from `--bootstrap-server` or `--bootstrap-controller`. With
/// `--bootstrap-controller`, the client connects to the active controller, which handles the
/// requests that brokers would otherwise forward to it.
pub(crate) async fn admin_by_options(
    env: &Env,
    options: &Options,
    file: &Properties,
    client_id: &str,
) -> Result<Admin, Failure> {
    match (options.get("bootstrap-server"), options.get("bootstrap-controller")) {
        (Some(bootstrap), None) => Ok(admin(env, client_config(bootstrap, file, client_id)?)),
        (None, Some(bootstrap)) => {
            let config = client_config(bootstrap, file, client_id)?;
            let cluster = admin(env, config.clone()).describe_controllers().await?;
            let mut controllers = cluster.brokers.iter();
            let active = controllers
                .find(|controller| controller.broker_id == cluster.controller_id)
                .ok_or_else(|| {
                    Failure::failed("no controller is active")
                        .with_hint("a majority of the quorum's voters must be running")
                })?;
            let port = u16::try_from(active.port).unwrap_or(0);
            let address = Address { host: active.host.to_string(), port };
            Ok(admin(env, ClientConfig { bootstrap: vec![address], ..config }))
        }
        (Some(_), Some(_)) => Err(Failure::usage(
            "argument --bootstrap-controller: not allowed with argument --bootstrap-server",
        )),
        (None, None) => Err(Failure::usage(
            "one of the arguments --bootstrap-server --bootstrap-controller is required",
        )),
    }
}
