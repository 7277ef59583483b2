//! The CPU time of processes, and the killing of process trees.
//!
//! Both read Linux's `/proc`. Elsewhere the CPU time is unknown, and no descendant is found.

use std::fs;
use std::io;
use std::process::{Child, ExitStatus};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

/// The unit of the times in `/proc`, which is fixed by the kernel's ABI.
const TICK: Duration = Duration::from_millis(10);

#[derive(PartialEq, Eq, Debug)]
struct ProcessStat {
    parent: u32,
    cpu_time: Duration,
}

/// The CPU time of a process, and of the ended descendants for which a parent has waited.
pub(crate) fn cpu_time(pid: u32) -> Option<Duration> {
    Some(read_stat(pid)?.cpu_time)
}

/// Waits for `child`, and returns its exit status and its [`cpu_time`].
pub(crate) fn wait(child: &mut Child) -> io::Result<(ExitStatus, Option<Duration>)> {
    // An ended process stays in `/proc` until it is reaped.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    let ended = waitid(WaitId::Pid(Pid::from_child(child)), options);
    let cpu_time = ended.ok().and_then(|_| cpu_time(child.id()));
    Ok((child.wait()?, cpu_time))
}

/// Kills a process and its descendants. A process group would do that too, but Ctrl-C would not
/// reach it.
pub(crate) fn kill_tree(pid: u32) {
    let Some(process) = i32::try_from(pid).ok().and_then(Pid::from_raw) else { return };

    // A stopped process starts no more children. Either signal fails if the process has ended.
    kill_process(process, Signal::STOP).ok();
    kill_descendants(pid);
    kill_process(process, Signal::KILL).ok();
}

pub(crate) fn kill_descendants(parent: u32) {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| read_stat(*pid).is_some_and(|stat| stat.parent == parent))
        .for_each(kill_tree);
}

fn read_stat(pid: u32) -> Option<ProcessStat> {
    parse_stat(&String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/stat")).ok()?))
}

/// Reads `ppid`, and adds `utime`, `stime`, `cutime` and `cstime`, as `proc_pid_stat(5)` names them.
fn parse_stat(text: &str) -> Option<ProcessStat> {
    // The program's name can contain spaces and parentheses.
    let (_, after_name) = text.rsplit_once(") ")?;
    let fields: Vec<&str> = after_name.split(' ').collect();

    let ticks = fields.get(11..15)?.iter().map(|field| field.parse::<u32>().ok());
    let cpu_time = TICK * ticks.sum::<Option<u32>>()?;
    Some(ProcessStat { parent: fields.get(1)?.parse().ok()?, cpu_time })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_name_with_parentheses_does_not_shift_the_fields() {
        let stat = parse_stat("9 (a) b) Z 7 9 9 0 -1 4 5 6 0 0 1 20 300 4000 20 0 1");
        assert_eq!(stat, Some(ProcessStat { parent: 7, cpu_time: Duration::from_millis(43_210) }));
    }

    #[test]
    fn cpu_time_includes_descendants() {
        let script = "(ulimit -t 1; while :; do :; done); exit 3";
        let mut child = Command::new("sh").args(["-c", script]).spawn().unwrap();

        let (status, cpu_time) = wait(&mut child).unwrap();
        assert_eq!(status.code(), Some(3));
        assert!(cpu_time.unwrap() > Duration::from_millis(500), "{cpu_time:?}");
    }

    #[test]
    fn grandchildren_are_killed() {
        let mut command = Command::new("sh");
        command.args(["-c", "((echo started; read line; echo survived); :); :"]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "started");

        kill_tree(child.id());
        // This closes the input, after which a surviving process would print.
        assert!(!child.wait().unwrap().success());
        assert!(lines.next().is_none());
    }
}
