//! Whether test nodes run their controller in the broker's process or in a separate one.

use std::collections::BTreeMap;
use std::path::Path;

/// The environment variable that sets the layout of a whole test run.
const LAYOUT_VARIABLE: &str = "KELD_TEST_LAYOUT";

/// The node ID of the dedicated controller of a single test node.
const CONTROLLER_ID: i32 = 100;

/// The options that are given only to the broker when the controller runs in its own process. Each
/// names a port or a file that the two processes cannot share.
const BROKER_ONLY: [&str; 5] = [
    "keld.audit.file",
    "keld.connect.listeners",
    "keld.registry.listeners",
    "cordoned.log.dirs",
    "metadata.log.dir",
];

/// The user as which a broker authenticates to a dedicated controller that denies anonymous access.
const BROKER_USER: &str = "test-broker";

/// Where the controllers of a test node or cluster run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Layout {
    /// Each controller runs in a broker's process (`process.roles=broker,controller`).
    #[default]
    Combined,
    /// Controllers run in their own processes (`process.roles=controller`), as in production.
    Dedicated,
}

impl Layout {
    /// The layout that `KELD_TEST_LAYOUT` (`combined` or `dedicated`) names, or else `self`.
    pub(crate) fn or_from_env(self) -> Self {
        match std::env::var(LAYOUT_VARIABLE).as_deref() {
            Ok("combined") => Self::Combined,
            Ok("dedicated") => Self::Dedicated,
            Ok(other) => panic!("{LAYOUT_VARIABLE}={other}: use combined or dedicated"),
            Err(_) => self,
        }
    }
}

/// The options of a `server.properties`, by name.
pub(crate) type Options = BTreeMap<String, String>;

/// Splits the options of a node that is both broker and controller into options for two processes.
/// Returns those of the broker, which keeps node ID 1, and those of the controller, which keeps its
/// data in `controller_dir`.
pub(crate) fn split(combined: &Options, controller_dir: &Path) -> [Options; 2] {
    let (mut broker, mut controller) = (combined.clone(), combined.clone());
    let get = |name: &str| combined.get(name).map_or("", String::as_str);
    for (options, role) in [(&mut broker, "broker"), (&mut controller, "controller")] {
        options.insert("process.roles".into(), role.into());
        let voters = get("controller.quorum.voters").replace("1@", &format!("{CONTROLLER_ID}@"));
        options.insert("controller.quorum.voters".into(), voters);
        for name in ["listeners", "advertised.listeners"] {
            let is_own = |it: &&str| it.starts_with("CONTROLLER:") == (role == "controller");
            let own = get(name).split(',').filter(is_own).collect::<Vec<_>>().join(",");
            options.remove(name);
            options.extend((!own.is_empty()).then(|| (name.to_owned(), own)));
        }
    }
    controller.retain(|name, _| !BROKER_ONLY.contains(&name.as_str()));
    controller.insert("node.id".into(), CONTROLLER_ID.to_string());
    controller.insert("log.dirs".into(), controller_dir.display().to_string());
    if let Some(listeners) = controller.get_mut("keld.http.listeners") {
        listeners.clear();
    }
    let admits_anonymous = get("authorizer.class.name").is_empty()
        || get("allow.everyone.if.no.acl.found") == "true"
        || get("super.users").contains("User:ANONYMOUS");
    let protocols = get("listener.security.protocol.map");
    if !admits_anonymous && protocols.contains("CONTROLLER:PLAINTEXT") {
        let login = format!(
            "org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"{BROKER_USER}\" password=\"secret\" user_{BROKER_USER}=\"secret\";"
        );
        for (name, value) in [
            (
                "listener.security.protocol.map",
                protocols.replace("CONTROLLER:PLAINTEXT", "CONTROLLER:SASL_PLAINTEXT"),
            ),
            ("sasl.mechanism.controller.protocol", "PLAIN".to_owned()),
            ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN".to_owned()),
            ("listener.name.controller.plain.sasl.jaas.config", login),
        ] {
            broker.insert(name.into(), value.clone());
            controller.insert(name.into(), value);
        }
        let users = format!("User:{BROKER_USER};{}", get("super.users"));
        controller.insert("super.users".into(), users.trim_end_matches(';').into());
    }
    [broker, controller]
}
