//! Sets `broker.rack` to a label of the Kubernetes node that runs the pod.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use keld_config::{ConnectionProtection, Properties};
use keld_transport::https::{Endpoint, Request};

use crate::start;

const LABEL: &str = "KELD_RACK_LABEL";
const SERVICE_ACCOUNT_DIRECTORY: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(20);

/// Above etcd's default limit for one object.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Fails if the label cannot be read, because replicas would be placed without regard to zones.
pub(super) fn apply(
    variables: &BTreeMap<String, String>,
    properties: &mut Properties,
) -> anyhow::Result<()> {
    let Some(label) = variables.get(LABEL).filter(|label| !label.is_empty()) else { return Ok(()) };
    ensure!(
        !properties.contains("broker.rack"),
        "{LABEL} and broker.rack are both set: remove one"
    );

    let rack = node_label(variables, label);
    properties.set("broker.rack", rack.context("cannot get the broker's rack from Kubernetes")?);
    Ok(())
}

fn node_label(variables: &BTreeMap<String, String>, label: &str) -> anyhow::Result<String> {
    let required = |name: &str| variables.get(name).with_context(|| format!("{name} is not set"));
    let node = required("KELD_KUBERNETES_NODE")?;
    let host = required("KUBERNETES_SERVICE_HOST")?;
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let url =
        format!("https://{host}:{}/api/v1/nodes/{node}", required("KUBERNETES_SERVICE_PORT")?);

    let directory = variables.get("KELD_KUBERNETES_CREDENTIALS");
    let directory = Path::new(directory.map_or(SERVICE_ACCOUNT_DIRECTORY, String::as_str));
    let token = std::fs::read_to_string(directory.join("token"))
        .with_context(|| format!("cannot read the token in {}", directory.display()))?;
    let mut tls = Properties::new();
    tls.set("ssl.truststore.location", directory.join("ca.crt").display().to_string());

    let runtime = start::runtime()?;
    let endpoint =
        Endpoint::new(&runtime.env(), &url, &ConnectionProtection::from_properties(&tls)?.ssl)?;
    let response = runtime.block_on(async move {
        let head = &format!("Authorization: Bearer {}\r\n", token.trim());
        let answer_bytes_max = RESPONSE_BYTES_MAX;
        endpoint
            .ask(Request { method: "GET", head, body: &[], answer_bytes_max, timeout: TIMEOUT })
            .await
    });
    let response = response.context("the request panicked")??;
    let status = response.status;
    ensure!(
        status == 200,
        "HTTP {status} for node {node}: the service account must be allowed to get nodes"
    );

    let object: serde_json::Value = serde_json::from_slice(&response.body)?;
    let value = object["metadata"]["labels"][label].as_str().filter(|value| !value.is_empty());
    value.map(str::to_owned).with_context(|| format!("node {node} has no label {label}"))
}
