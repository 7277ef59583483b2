//! Runs the shell blocks of `docs/operations`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::cli_doc_tasks::FREE_MIN;
use crate::{KELD, free_port, text};

/// How long, in seconds, the retry loops in a manual page's shell examples may run.
const RETRY_TIMEOUT_SECONDS: u32 = 120;

/// The maximum number of health checks to run while waiting for the cluster to become healthy.
const HEALTH_CHECKS_MAX: usize = 300;

/// Returns the first fenced code block below `heading` in a page of the manual.
fn block(page: &str, heading: &str) -> String {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations").join(page);
    let document = fs::read_to_string(page).expect("the document");
    let below = document.split_once(heading).expect("the heading").1;
    let block = below.split_once("```sh\n").expect("a block").1;
    block.split_once("```").expect("its end").0.to_owned()
}

/// Returns a base port that is followed by three free ports, for manual examples that compute a
/// node's port as the base plus its node ID.
fn free_base() -> u16 {
    keld_env::os::free_ports(3).expect("three free ports").start - 1
}

/// Runs a script in a temporary directory, and returns its standard output.
pub(crate) fn run_script(script: &str) -> String {
    let dir = tempfile::tempdir().expect("temporary directory");
    let bin = Path::new(KELD).parent().expect("a directory");
    let path = std::env::join_paths(
        std::iter::once(bin.to_owned())
            .chain(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())),
    );
    // The pages retry with `sleep 1`. Here that does not wait, and ends the script at the timeout.
    let retry = format!("sleep() {{ [ $SECONDS -lt {RETRY_TIMEOUT_SECONDS} ] || exit 1; }}");
    let output = Command::new("bash")
        .args(["-c", &format!("{retry}\n{script}")])
        .current_dir(dir.path())
        .env("PATH", path.expect("a path"))
        .env(FREE_MIN, "0")
        .stdin(Stdio::null())
        .output()
        .expect("bash runs");
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{out}\n{err}");
    out
}

#[test]
fn three_manually_started_nodes_form_a_cluster() {
    let block = block("running-a-cluster.md", "## Start three nodes manually\n");
    assert_eq!(block.lines().count(), 10, "the document promises ten lines");
    let (clients, controllers) = (free_base(), free_base());
    let written = ["9090 + n", "9190 + $1", "127.0.0.1:9091"];
    let port = format!("127.0.0.1:{}", clients + 1);
    let wanted = [format!("{clients} + n"), format!("{controllers} + $1"), port.clone()];
    let block = written.iter().zip(&wanted).fold(block, |block, (written, wanted)| {
        assert!(block.contains(written), "no {written} to replace");
        block.replace(written, wanted)
    });
    // If the topic is created before the last broker starts, that broker joins the ISR later.
    let script = format!(
        "set -eu\ntrap 'kill $(jobs -p); wait' EXIT\n{block}\n\
         for attempt in $(seq {HEALTH_CHECKS_MAX}); do keld cluster health -b {port} >health && break; done\n\
         cat health\nkeld topic describe orders -b {port} --json\n"
    );
    let out = run_script(&script);
    assert!(out.contains("created topic orders"), "{out}");
    assert!(out.contains("is healthy\n3 brokers, 1 topic"), "{out}");
    assert!(out.contains("3 quorum voters"), "{out}");
    let replicas = out.split_once("\"replicas\": [").expect("replicas").1;
    let replicas = replicas.split_once(']').expect("their end").0;
    assert_eq!(replicas.split(',').count(), 3, "{out}");
}

#[test]
fn a_disk_that_is_added_gets_new_replicas() {
    const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";
    let added = block("disks.md", "## Add a disk\n").replace("CLUSTER-ID", CLUSTER);
    let (port, controller) = (free_port(), free_port());
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../config/server.properties");
    let script = format!(
        "set -eu\ntrap 'kill $(jobs -p); wait' EXIT\nexport KELD_BOOTSTRAP_SERVERS=localhost:{port}\n\
         sed 's/:9092/:{port}/; s/:9093/:{controller}/' '{}' >server.properties\n\
         echo keld.http.listeners= >>server.properties\n\
         start() {{ keld start server.properties >&2 &\n\
           for attempt in $(seq {HEALTH_CHECKS_MAX}); do keld cluster health >&2 && break; done; }}\n\
         keld storage format -t {CLUSTER} -c server.properties >&2\n\
         start; keld produce old <<<kept >&2; kill $!; wait\n\
         sed -i 's/^log.dirs=data$/log.dirs=data,more/' server.properties\n\
         {{ {added} }} >&2\n\
         start; keld topic create new >&2; keld produce new <<<added >&2\n\
         keld consume old -o beginning -e; keld consume new -o beginning -e; echo */old-0 */new-0\n",
        sample.display()
    );
    assert_eq!(run_script(&script), "kept\nadded\ndata/old-0 more/new-0\n");
}
