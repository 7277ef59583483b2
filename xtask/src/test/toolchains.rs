//! Checks that a tier's toolchains work, before anything is compiled or installed.

use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use crate::setup::PYTHON;

struct Toolchain {
    /// A quick command that fails if the toolchain is incomplete.
    probe: &'static [&'static str],
    /// The lowest version that the probe may print first, if it matters.
    version_min: &'static [u32],
    remedy: &'static str,
}

const JDK_REMEDY: &str = "install a JDK, version 25 or later";

const DEFAULT_TIER: [Toolchain; 7] = [
    Toolchain {
        probe: &["git", "rev-parse", "--git-dir"],
        version_min: &[],
        remedy: "install Git, and run the tests in a clone",
    },
    Toolchain {
        probe: &["rustfmt", "--version"],
        version_min: &[],
        remedy: "run `rustup component add rustfmt`",
    },
    Toolchain { probe: &["java", "--version"], version_min: &[25], remedy: JDK_REMEDY },
    Toolchain { probe: &["javac", "--version"], version_min: &[25], remedy: JDK_REMEDY },
    Toolchain {
        probe: &["mvn", "--version"],
        version_min: &[3, 10],
        remedy: "Maven 3.10 must be installed, and must find Java",
    },
    Toolchain {
        probe: &["python3", "--version"],
        version_min: &[3, 14],
        remedy: "install Python 3.14",
    },
    Toolchain {
        probe: &[PYTHON, "-c", "import ensurepip, venv"],
        version_min: &[],
        remedy: "install the Python of .python-version, with its venv module",
    },
];

const EXTENDED_TIER: [Toolchain; 6] = [
    Toolchain {
        probe: &["clippy-driver", "--version"],
        version_min: &[],
        remedy: "run `rustup component add clippy`",
    },
    Toolchain { probe: &["node", "--version"], version_min: &[26], remedy: "install Node.js 26" },
    Toolchain { probe: &["npm", "--version"], version_min: &[], remedy: "install npm" },
    Toolchain { probe: &["go", "version"], version_min: &[1, 27], remedy: "install Go 1.27" },
    Toolchain { probe: &["make", "--version"], version_min: &[], remedy: "install Make" },
    Toolchain {
        probe: &["apt-get", "--version"],
        version_min: &[],
        remedy: "run the extended tests on Debian 12",
    },
];

/// Fails with a line for each toolchain that is missing, broken or too old.
pub(super) fn check(is_extended: bool) -> Result<()> {
    let toolchains = DEFAULT_TIER.iter().chain(EXTENDED_TIER.iter().filter(|_| is_extended));
    let problems: Vec<String> = toolchains
        .filter_map(|toolchain| Some(format!("  {}: {}", toolchain.problem()?, toolchain.remedy)))
        .collect();
    ensure!(problems.is_empty(), "the tests cannot start:\n{}", problems.join("\n"));
    Ok(())
}

impl Toolchain {
    fn problem(&self) -> Option<String> {
        let (program, arguments) = self.probe.split_first()?;
        let output = match Command::new(program).args(arguments).stdin(Stdio::null()).output() {
            Ok(output) => output,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Some(format!("`{program}` is not on PATH"));
            }
            Err(error) => return Some(format!("`{program}` does not start ({error})")),
        };

        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            let cause = match errors.trim() {
                "" => output.status.to_string(),
                errors => Vec::from_iter(errors.split_whitespace()).join(" "),
            };
            return Some(format!("`{}` failed ({cause})", self.probe.join(" ")));
        }

        let text = String::from_utf8_lossy(&output.stdout);
        let line = text.lines().next().unwrap_or_default();
        let numbers = line.split(|it: char| !it.is_ascii_digit());
        let version: Vec<u32> = numbers.filter_map(|number| number.parse().ok()).collect();
        (version.as_slice() < self.version_min).then(|| format!("`{program}` is too old ({line})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_broken_and_old_toolchains_are_named() {
        let cases: [(&[&str], Option<&str>); 5] = [
            (&["echo", "Python 3.14.0"], None),
            (&["echo", "go version go4.0 linux/amd64"], None),
            (&["echo", "Python 3.9.20"], Some("`echo` is too old (Python 3.9.20)")),
            (&["false"], Some("`false` failed (exit status: 1)")),
            (&["/no/such/program"], Some("`/no/such/program` is not on PATH")),
        ];
        for (probe, expected) in cases {
            let toolchain = Toolchain { probe, version_min: &[3, 14], remedy: "" };
            assert_eq!(toolchain.problem().as_deref(), expected);
        }
    }
}
