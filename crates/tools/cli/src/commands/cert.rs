//! `keld cert`: generates a CA and node and client certificates for testing TLS.
//!
//! The CA key is stored with the certificates, so anyone who can read the directory can impersonate
//! any node or client.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use keld_env::Env;
use keld_security::certificate_authority::{Authority, Request};
use ring::rand::SystemRandom;
use serde_json::json;

use super::OutputArgs;
use keld_ops::command_error::{Failure, Outcome};
use keld_terminal::output::ReportTable;
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld cert
  keld cert --host broker-1.example.com --host 10.0.0.7 --dir broker-1
  keld cert --client anna --client billing

To use these files with Kafka's Java clients, set ssl.truststore.type=PEM and ssl.keystore.type=PEM.";

/// Maximum certificate validity: 100 years.
const DAYS_MAX: u32 = 36_500;

#[derive(Debug, Args)]
pub(super) struct Cert {
    /// Output directory. An existing CA in it is reused.
    #[arg(long, value_name = "FOLDER", default_value = "certs")]
    dir: PathBuf,
    /// Host name or IP address of the node (repeatable).
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,
    /// Name to issue a client certificate for (repeatable).
    #[arg(long, value_name = "NAME")]
    client: Vec<String>,
    /// Validity in days.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(..=i64::from(DAYS_MAX)))]
    days: u32,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) fn run(terminal: &mut Terminal, env: &Env, verb: Cert) -> Outcome {
    const KEYSTORE: &str = "ssl.keystore.location";
    let Cert { dir, mut host, client, days, shown } = verb;
    fs::create_dir_all(&dir).map_err(|error| failed(&dir, &error))?;
    let random = SystemRandom::new();
    let signer = Signer::open(&dir, env.clock.wall_ms(), &random)?;
    let mut rows = vec![(dir.join("ca.pem"), "CA certificate", "ssl.truststore.location")];
    // Adding a client certificate does not replace the node's.
    if host.is_empty() && (client.is_empty() || !dir.join("node.pem").exists()) {
        host = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
    }
    if let Some(first) = host.first() {
        let path = dir.join("node.pem");
        signer.certify(&path, first, &host, days)?;
        rows.push((path, "node key and certificate", KEYSTORE));
    }
    for name in &client {
        if name.is_empty() || name.contains(['/', '\0']) || ["ca", "node"].contains(&&**name) {
            return Err(Failure::usage(format!(
                "--client {name}: the name must not be empty, `ca` or `node`, or contain `/`"
            )));
        }
        let path = dir.join(format!("{name}.pem"));
        signer.certify(&path, name, &[], days)?;
        rows.push((path, "client key and certificate", KEYSTORE));
    }
    let mut table = ReportTable::new(&["file", "what it is", "option"]);
    for (path, what, option) in rows {
        table.push(vec![json!(path.display().to_string()), json!(what), json!(option)]);
    }
    table.print(terminal, shown.form());
    Ok(())
}

fn failed(path: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::failed(format!("{}: {error}", path.display()))
}

/// The subject name of every generated CA.
const AUTHORITY: &str = "Keld development authority";

/// The CA that signs certificates.
struct Signer<'a> {
    authority: Authority<'a>,
    now_ms: i64,
}

impl<'a> Signer<'a> {
    /// Loads the directory's CA, or creates one.
    fn open(dir: &Path, now_ms: i64, random: &'a SystemRandom) -> Result<Self, Failure> {
        let (key_path, path) = (dir.join("ca.key"), dir.join("ca.pem"));
        let authority = if key_path.exists() {
            let text = fs::read_to_string(&key_path).map_err(|error| failed(&key_path, &error))?;
            Authority::open(&text, AUTHORITY, random).map_err(|error| failed(&key_path, &error))?
        } else {
            let request = request(AUTHORITY, &[], now_ms, DAYS_MAX);
            let made = Authority::new(&request, random);
            let (authority, kept) = made.map_err(|error| failed(&key_path, &error))?;
            write(&path, &kept.certificate)?;
            // A later run trusts an existing key, so it appears last and whole.
            let unfinished = dir.join("ca.key.tmp");
            write(&unfinished, &kept.key)?;
            fs::rename(&unfinished, &key_path).map_err(|error| failed(&key_path, &error))?;
            authority
        };
        Ok(Self { authority, now_ms })
    }

    /// Writes a new key with its certificate.
    fn certify(&self, path: &Path, name: &str, hosts: &[String], days: u32) -> Outcome {
        let issued = self.authority.issue(&request(name, hosts, self.now_ms, days));
        let issued = issued.map_err(|error| failed(path, &error))?;
        write(path, &format!("{}{}", issued.key, issued.certificate))
    }
}

fn request<'a>(name: &'a str, hosts: &'a [String], now_ms: i64, days: u32) -> Request<'a> {
    const DAY_MS: i64 = 86_400_000;
    // Backdate by a day to tolerate clock skew.
    Request { name, hosts, from_ms: now_ms - DAY_MS, until_ms: now_ms + i64::from(days) * DAY_MS }
}

/// Writes a file, creating it with mode 0600.
fn write(path: &Path, text: &str) -> Outcome {
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| failed(path, &error))
}
