//! A virtual switch: each node has its own network namespace, attached to one bridge.
//!
//! Unlike the proxies of [`Network`](crate::Network), it makes the kernel drop all of a node's
//! packets, including client traffic, while connections stay open on both sides.
//!
//! The bridge is created in this process's network namespace, which must be private (see
//! [`in_own_network`]). The namespace disappears when its processes exit.

use crate::setup;
use crate::wait::eventually_within;
use anyhow::{Context, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Environment variable that marks a process as running in its own network namespace.
pub(crate) const IN_NAMESPACE_VARIABLE: &str = "KELD_TEST_IN_OWN_NETWORK";

/// An unused MAC address. Packets sent to it are dropped silently.
const UNUSED_MAC: &str = "02:00:00:00:ff:ff";

/// Timeout for `unshare` to create the namespace.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the calling test's body in its own network and mount namespaces, by rerunning it in a new
/// process. Tests that do not run as root also get a user namespace.
///
/// The test fails with the reason if namespaces are not permitted.
#[track_caller]
pub fn in_own_network(body: impl FnOnce()) {
    if std::env::var_os(IN_NAMESPACE_VARIABLE).is_some() {
        return body();
    }
    // Install first, because the namespace has no network access.
    let python = setup::python().map(|_| ());
    python.unwrap_or_else(|error| panic!("{error:#}"));
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let mut command = Command::new("unshare");
    if !rustix::process::getuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    let test = std::env::current_exe().unwrap_or_else(|error| panic!("this program: {error}"));
    command.args(["--net", "--mount", "--propagation", "private"]).arg(test);
    // `--quiet` keeps the outer test runner from seeing a second test.
    command.args([name.as_str(), "--exact", "--nocapture", "--quiet"]);
    let output = command.env(IN_NAMESPACE_VARIABLE, "1").output();
    let output = output.unwrap_or_else(|error| panic!("NOT RUN: {command:?}: {error}"));
    let said = String::from_utf8_lossy(&output.stdout);
    let complained = String::from_utf8_lossy(&output.stderr);
    eprintln!("{said}");
    let has_begun = said.contains("running 1 test");
    assert!(has_begun, "NOT RUN: no network namespace: {}: {complained}", output.status);
    assert!(output.status.success(), "{}:\n{complained}", output.status);
}

/// A node's own network namespace.
#[derive(Clone, Debug)]
pub struct Namespace {
    /// The address of the namespace's interface.
    pub address: Ipv4Addr,
    /// The PID of a process that runs in the network namespace.
    pid: u32,
}

impl Namespace {
    /// The broker and controller ports of a node in its own network namespace. They are always
    /// free, because nothing else listens there.
    pub(crate) const PORTS: [u16; 2] = [9092, 9093];

    /// Wraps `command` to run in the namespace. `nsenter` executes it without forking.
    pub(crate) fn around(&self, command: &Command) -> Command {
        let mut entered = Command::new("nsenter");
        entered.arg(format!("--net=/proc/{}/ns/net", self.pid));
        entered.arg(command.get_program()).args(command.get_args());
        entered
    }

    fn ip(&self, line: &str) -> Result<()> {
        let mut command = Command::new("ip");
        command.args(line.split(' '));
        run(&mut self.around(&command))
    }
}

/// A virtual network switch: a Linux bridge with one network namespace per node. Dropping it ends
/// the namespaces.
#[derive(Debug)]
pub(crate) struct Switch {
    spaces: BTreeMap<i32, (Namespace, Child)>,
    lost: BTreeSet<(i32, i32)>,
}

impl Switch {
    /// Creates an empty switch in this process's namespace.
    pub(crate) fn start() -> Result<Self> {
        let is_inside = std::env::var_os(IN_NAMESPACE_VARIABLE).is_some();
        ensure!(is_inside, "a switch can be created only inside `in_own_network`");
        for line in [
            "link set lo up",
            "link add hub type bridge",
            "addr add 10.77.0.254/24 dev hub",
            "link set hub up",
        ] {
            ip(line).context("NOT RUN: no bridge")?;
        }
        Ok(Self { spaces: BTreeMap::new(), lost: BTreeSet::new() })
    }

    /// Creates a namespace for node `id` and attaches it to the switch.
    pub(crate) fn attach(&mut self, id: i32) -> Result<Namespace> {
        let last = u8::try_from(id).ok().filter(|id| *id < 254).context("an id below 254")?;
        let mut holder = Command::new("unshare");
        // `cat` exits when its input closes, so it cannot outlive this process.
        let holder = holder.args(["--net", "cat"]).stdin(Stdio::piped()).stdout(Stdio::null());
        let holder = holder.spawn().context("start unshare")?;
        let space = Namespace { address: Ipv4Addr::new(10, 77, 0, last), pid: holder.id() };
        let own = fs::read_link("/proc/self/ns/net")?;
        let folder = format!("/proc/{}/ns/net", space.pid);
        self.spaces.insert(id, (space.clone(), holder));
        eventually_within("a network namespace", TIMEOUT, || match fs::read_link(&folder) {
            Ok(other) if other != own => Ok(()),
            other => Err(format!("{other:?}")),
        });
        ip(&format!("link add n{id} type veth peer name eth0 netns {}", space.pid))?;
        ip(&format!("link set n{id} master hub up"))?;
        space.ip("link set lo up")?;
        space.ip(&format!("addr add {}/24 dev eth0", space.address))?;
        space.ip("link set eth0 up")?;
        Ok(space)
    }

    fn find(&self, id: i32) -> Result<&Namespace> {
        let (space, _) = self.spaces.get(&id).with_context(|| format!("no namespace of {id}"))?;
        Ok(space)
    }

    /// Connects node `id` to the virtual network switch if `is_in` is true, and disconnects it if
    /// false.
    pub(crate) fn plug(&self, id: i32, is_in: bool) -> Result<()> {
        self.find(id)?;
        ip(&format!("link set n{id} {}", if is_in { "up" } else { "down" }))
    }

    /// Drops all packets from `from` to `to`, including responses and TCP ACKs.
    pub(crate) fn lose(&mut self, from: i32, to: i32) -> Result<()> {
        let address = self.find(to)?.address;
        let line = format!("neigh replace {address} lladdr {UNUSED_MAC} nud permanent dev eth0");
        self.find(from)?.ip(&line)?;
        self.lost.insert((from, to));
        Ok(())
    }

    /// Stops all packet loss that [`Self::lose`] injected.
    pub(crate) fn heal(&mut self) -> Result<()> {
        for (from, to) in std::mem::take(&mut self.lost) {
            let address = self.find(to)?.address;
            self.find(from)?.ip(&format!("neigh del {address} dev eth0"))?;
        }
        Ok(())
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        for (_, holder) in self.spaces.values_mut() {
            // Errors are expected if the process has already exited.
            let _ = holder.kill();
            let _ = holder.wait();
        }
    }
}

fn ip(line: &str) -> Result<()> {
    run(Command::new("ip").args(line.split(' ')))
}

pub(crate) fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    let complained = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}: {complained}", output.status);
    Ok(())
}
