//! Finds and starts `keld-sql`, the separate executable that runs SQL statements and views.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::{fmt, io};

use keld_client::ExternalRegistry;
use keld_config::Properties;
use keld_env::Env;
use keld_env::os::OsNetwork;

use crate::command_error::Failure;
use crate::http_schema_registry;

const EXECUTABLE: &str = "keld-sql";

/// The environment variable that holds the statement for `keld-sql --events`. Unlike an argument,
/// other users cannot read it.
pub const STATEMENT_VARIABLE: &str = "KELD_SQL_STATEMENT";

/// The environment variable that holds the properties of the parent's schema registry, as JSON.
const REGISTRY_VARIABLE: &str = "KELD_SQL_REGISTRY";

/// How to get the `keld-sql` executable.
pub const INSTALL_HINT: &str = "install keld-sql with \
    `cargo install --locked --path crates/tools/sql`, or install a Keld package, which includes it";

/// A `keld-sql` child process, which is killed when this value is dropped.
#[derive(Debug)]
pub struct SqlProcess(Child);

/// The client properties of an external schema registry, for a child process.
#[derive(Clone, Default)]
pub struct RegistrySettings(String);

/// Returns a command that runs the `keld-sql` beside this executable, or else the one on `PATH`.
pub fn command() -> Result<Command, Failure> {
    let beside = std::env::current_exe().map(|path| path.with_file_name(EXECUTABLE));
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&search_path).filter(|directory| directory.is_absolute());
    let mut candidates = beside.into_iter().chain(on_path.map(|it| it.join(EXECUTABLE)));
    let found: Option<PathBuf> = candidates.find(|path| path.is_file());
    found.map(Command::new).ok_or_else(|| {
        Failure::failed(
            "SQL needs the keld-sql executable, which is neither beside keld nor on PATH",
        )
        .with_hint(INSTALL_HINT)
    })
}

/// Returns the schema registry that the parent has passed with [`RegistrySettings`], if any.
pub fn inherited_registry(env: &Env) -> Option<Arc<dyn ExternalRegistry>> {
    let text = std::env::var(REGISTRY_VARIABLE).ok()?;
    let mut settings = Properties::new();
    for (name, value) in serde_json::from_str::<BTreeMap<String, String>>(&text).ok()? {
        settings.set(name, value);
    }
    // The child's own network is a tunnel, which reaches only brokers.
    let env = Env { network: Arc::new(OsNetwork), ..env.clone() };
    http_schema_registry::from_properties(&env, &settings)
}

impl RegistrySettings {
    /// Takes the registry's properties from `settings`, and no others.
    pub fn new(settings: &Properties) -> Self {
        let own = settings.iter().filter(|(name, _)| http_schema_registry::is_property(name));
        Self(own.collect::<serde_json::Value>().to_string())
    }

    /// Passes the properties to the child that `command` starts.
    pub fn pass_to(&self, command: &mut Command) {
        command.env(REGISTRY_VARIABLE, &self.0);
    }
}

impl fmt::Debug for RegistrySettings {
    /// Omits the properties, which can contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistrySettings").finish_non_exhaustive()
    }
}

impl SqlProcess {
    /// Starts `command`. The child also exits if this process is killed, because its standard input
    /// then ends. It ignores the connection profile in this process's environment.
    pub fn spawn(mut command: Command) -> io::Result<Self> {
        command.arg("--exit-with-parent").env_remove("KELD_PROFILE").stdin(Stdio::piped());
        let child = command.spawn()?;
        // When memory runs out, Linux must kill a query before the broker, whose systemd unit would
        // otherwise protect both. Other systems have no such file.
        std::fs::write(format!("/proc/{}/oom_score_adj", child.id()), "1000").ok();
        Ok(Self(child))
    }

    /// Writes to the child's standard input, which stays open.
    pub fn send(&mut self, input: &[u8]) -> io::Result<()> {
        self.0.stdin.iter_mut().try_for_each(|stdin| io::Write::write_all(stdin, input))
    }
}

impl Drop for SqlProcess {
    fn drop(&mut self) {
        // Both fail only if the child has already exited.
        self.0.kill().ok();
        self.0.wait().ok();
    }
}
