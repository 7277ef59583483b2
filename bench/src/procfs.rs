//! Process and machine statistics from `/proc`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::ops::{Add, Sub};

use anyhow::Context;

/// Ticks per second in `/proc/PID/stat`. The kernel's user interface fixes it at 100.
const TICKS: f64 = 100.0;

/// User and system CPU time in seconds, including threads that have exited.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Cpu {
    pub(crate) user: f64,
    pub(crate) system: f64,
}

impl Cpu {
    /// A process's CPU time so far.
    pub(crate) fn of(pid: u32) -> anyhow::Result<Self> {
        let text = fs::read_to_string(format!("/proc/{pid}/stat"))
            .with_context(|| format!("process {pid}"))?;
        parse_stat(&text).map(|stat| stat.cpu).with_context(|| format!("stat of process {pid}"))
    }

    /// This process's CPU time, including its reaped children.
    pub(crate) fn own() -> anyhow::Result<Self> {
        let text = fs::read_to_string("/proc/self/stat")?;
        parse_stat(&text).map(|stat| stat.cpu + stat.children).context("/proc/self/stat")
    }

    pub(crate) fn total(self) -> f64 {
        self.user + self.system
    }
}

impl Add for Cpu {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { user: self.user + other.user, system: self.system + other.system }
    }
}

impl Sub for Cpu {
    type Output = Self;

    fn sub(self, before: Self) -> Self {
        Self { user: self.user - before.user, system: self.system - before.system }
    }
}

struct Stat {
    cpu: Cpu,
    /// The CPU time of reaped children.
    children: Cpu,
    parent: u32,
}

fn parse_stat(text: &str) -> Option<Stat> {
    // The process name in parentheses may contain any character, even parentheses.
    let (_, rest) = text.rsplit_once(')')?;
    let mut fields = rest.split_whitespace();
    let parent = fields.nth(1)?.parse().ok()?;
    fields.nth(8)?;
    let mut time = || {
        let mut seconds = || Some(fields.next()?.parse::<f64>().ok()? / TICKS);
        Some(Cpu { user: seconds()?, system: seconds()? })
    };
    Some(Stat { cpu: time()?, children: time()?, parent })
}

/// Memory of a process in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Memory {
    pub(crate) resident: u64,
    /// The process's peak resident memory, in bytes.
    pub(crate) peak: u64,
}

impl Memory {
    pub(crate) fn of(pid: u32) -> anyhow::Result<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        Ok(Self { resident: kilobytes(&status, "VmRSS:")?, peak: kilobytes(&status, "VmHWM:")? })
    }
}

/// Finds the line `name:   123 kB` in the text of a `/proc` file and returns its value in bytes.
fn kilobytes(text: &str, name: &str) -> anyhow::Result<u64> {
    let line = text.lines().find(|line| line.starts_with(name)).context("no such line")?;
    let number: u64 = line.split_whitespace().nth(1).context("no number")?.parse()?;
    Ok(number * 1024)
}

/// A counter of each thread of a process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ThreadCounters(BTreeMap<OsString, u64>);

impl ThreadCounters {
    /// CPU time in nanoseconds. The ticks of [`Cpu`] are too coarse for an idle process.
    pub(crate) fn cpu_nanoseconds(pid: u32) -> anyhow::Result<Self> {
        Self::read(pid, "schedstat", |text| text.split_whitespace().next()?.parse().ok())
    }

    /// Voluntary and involuntary context switches.
    pub(crate) fn context_switches(pid: u32) -> anyhow::Result<Self> {
        Self::read(pid, "status", parse_context_switches)
    }

    fn read(pid: u32, file: &str, parse: fn(&str) -> Option<u64>) -> anyhow::Result<Self> {
        let mut counters = BTreeMap::new();
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            let thread = thread?;
            // A thread may have exited since the directory was read.
            let text = fs::read_to_string(thread.path().join(file)).unwrap_or_default();
            counters.extend(parse(&text).map(|count| (thread.file_name(), count)));
        }
        anyhow::ensure!(!counters.is_empty(), "process {pid} has no counter in {file}");
        Ok(Self(counters))
    }

    /// The total increase after `before`, except in threads that have exited.
    pub(crate) fn since(&self, before: &Self) -> u64 {
        let earlier = |thread| before.0.get(thread).copied().unwrap_or(0);
        self.0.iter().map(|(thread, count)| count.saturating_sub(earlier(thread))).sum()
    }
}

fn parse_context_switches(status: &str) -> Option<u64> {
    let counts = status.lines().filter_map(|line| line.split_once("voluntary_ctxt_switches:"));
    counts.filter_map(|(_, count)| count.trim().parse::<u64>().ok()).reduce(Add::add)
}

/// The machine's CPU time in seconds, summed over all cores.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Machine {
    /// The machine's CPU time in user, nice and system mode, in seconds. Interrupt handling is
    /// excluded.
    pub(crate) busy: f64,
    pub(crate) interrupts: f64,
    /// CPU steal: time taken by the hypervisor.
    pub(crate) steal: f64,
    pub(crate) all: f64,
    /// The CPU time of kernel threads, such as writeback, in seconds. It is included in `busy`.
    pub(crate) kernel: f64,
}

impl Machine {
    pub(crate) fn now() -> anyhow::Result<Self> {
        let mut machine =
            parse_machine(&fs::read_to_string("/proc/stat")?).context("/proc/stat")?;
        for entry in fs::read_dir("/proc")? {
            let name = entry?.file_name();
            let Some(pid) = name.to_str().and_then(|name| name.parse::<u32>().ok()) else {
                continue;
            };
            // A process may have ended since the directory was read.
            let text = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            if let Some(stat) = parse_stat(&text)
                && (stat.parent == 2 || pid == 2)
            {
                machine.kernel += stat.cpu.total();
            }
        }
        Ok(machine)
    }
}

fn parse_machine(text: &str) -> Option<Machine> {
    let numbers: Vec<f64> = text
        .lines()
        .next()?
        .split_whitespace()
        .skip(1)
        .map_while(|word| word.parse::<f64>().ok().map(|ticks| ticks / TICKS))
        .collect();
    let at = |index: usize| numbers.get(index).copied().unwrap_or(0.0);
    Some(Machine {
        busy: at(0) + at(1) + at(2),
        interrupts: at(5) + at(6),
        steal: at(7),
        // Guest time is already included in user time.
        all: numbers.iter().take(8).sum(),
        kernel: 0.0,
    })
}

/// Bytes in the page cache that are not on the disk yet.
pub(crate) fn dirty_bytes() -> anyhow::Result<u64> {
    kilobytes(&fs::read_to_string("/proc/meminfo")?, "Dirty:")
}

/// The memory available without swapping, in bytes.
pub(crate) fn available_bytes() -> anyhow::Result<u64> {
    kilobytes(&fs::read_to_string("/proc/meminfo")?, "MemAvailable:")
}

/// The average number of runnable tasks over the last minute.
pub(crate) fn load_average() -> anyhow::Result<f64> {
    let text = fs::read_to_string("/proc/loadavg")?;
    Ok(text.split_whitespace().next().context("/proc/loadavg is empty")?.parse()?)
}

/// Number of processors.
pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Reads and trims a one-line file. Returns an empty string if it does not exist.
pub(crate) fn line(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_exits_does_not_hide_the_cpu_time_of_the_others() {
        let times =
            |all: [(&str, u64); 2]| ThreadCounters(all.map(|(id, ns)| (id.into(), ns)).into());
        let (before, after) = (times([("1", 100), ("2", 900)]), times([("1", 130), ("3", 5)]));
        assert_eq!(after.since(&before), 35);
    }

    #[test]
    fn both_kinds_of_context_switches_count() {
        let status = "Threads:\t7\nvoluntary_ctxt_switches:\t40\nnonvoluntary_ctxt_switches:\t2\n";
        assert_eq!(parse_context_switches(status), Some(42));
        assert_eq!(parse_context_switches(""), None);
    }

    #[test]
    fn stat_parser_handles_parentheses_in_the_process_name() {
        let text = "42 (a) b (c) S 7 42 42 0 -1 4194304 1 2 3 4 150 250 9 8 20 0 5 0 1 1";
        let stat = parse_stat(text).unwrap();
        assert_eq!(stat.parent, 7);
        assert_eq!(stat.cpu, Cpu { user: 1.5, system: 2.5 });
        assert_eq!(stat.children, Cpu { user: 0.09, system: 0.08 });
        assert!(parse_stat("42 (x) S").is_none());
    }

    #[test]
    fn machine_cpu_times_come_from_the_first_line_of_proc_stat() {
        let machine = parse_machine("cpu  100 200 300 1000 50 10 20 30 5 0\ncpu0 1").unwrap();
        let wanted = Machine { busy: 6.0, interrupts: 0.3, steal: 0.3, all: 17.1, kernel: 0.0 };
        assert!((machine.all - wanted.all).abs() < 1e-9);
        assert!((machine.busy - wanted.busy).abs() < 1e-9);
        assert!((machine.steal - wanted.steal).abs() < 1e-9);
        assert!((machine.interrupts - wanted.interrupts).abs() < 1e-9);
    }

    #[test]
    fn kilobyte_fields_are_converted_to_bytes() {
        assert_eq!(kilobytes("Mem: 1 kB\nDirty:   12 kB", "Dirty:").unwrap(), 12 * 1024);
        assert!(kilobytes("Mem: 1 kB", "Dirty:").is_err());
    }
}
