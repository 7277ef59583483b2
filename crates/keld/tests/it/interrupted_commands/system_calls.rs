//! Kills a command before one of the system calls with which it changes files. It needs `strace`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitStatus, Stdio};

/// The changing calls. With `?`, `strace` ignores one that the architecture lacks.
const CHANGING: &str = "write,writev,pwrite64,pwritev,ftruncate,fsync,fdatasync,\
    ?rename,?renameat,renameat2,?link,linkat,?unlink,unlinkat,?mkdir,mkdirat";

const SIGKILL: i32 = 9;

/// A system call, and how many of its kind its thread has made with it.
pub(super) type Step = (String, usize);

/// Runs `command` to its end. Returns its steps on the paths that contain `name`.
pub(super) fn steps(command: &Command, name: &str) -> Vec<Step> {
    let (status, log) = trace(command, &[format!("--trace={CHANGING}")]);
    assert!(status.success(), "{command:?}: {status}");

    let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    let mut steps = BTreeSet::new();
    // A line is `THREAD CALL(ARGUMENTS) = RESULT`.
    for line in log.lines() {
        let Some((head, arguments)) = line.split_once('(') else { continue };
        let [thread, call] = head.split_whitespace().collect::<Vec<_>>()[..] else { continue };
        let count = counts.entry((thread, call)).or_default();
        *count += 1;
        if arguments.contains(name) {
            steps.insert((call.to_owned(), *count));
        }
    }
    steps.into_iter().collect()
}

/// Runs `command` until `step`. Returns whether it got there: its threads can share the calls
/// differently in each run.
pub(super) fn run_until(command: &Command, (call, count): &Step) -> bool {
    let options = [format!("--trace={call}"), format!("--inject={call}:signal=KILL:when={count}")];
    let (status, _) = trace(command, &options);
    assert!(status.success() || status.signal() == Some(SIGKILL), "{command:?}: {status}");
    !status.success()
}

fn trace(command: &Command, options: &[String]) -> (ExitStatus, String) {
    let log = tempfile::NamedTempFile::new().expect("temporary file");
    let variables = command.get_envs().filter_map(|(name, value)| Some((name, value?)));
    let status = Command::new("strace")
        .args(["-f", "-qq", "-y", "-s0", "-o"])
        .arg(log.path())
        .args(options)
        .arg(command.get_program())
        .args(command.get_args())
        .envs(variables)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()
        .expect("strace is installed");
    (status, fs::read_to_string(log.path()).expect("its log"))
}
