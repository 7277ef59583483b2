//! An MIT Kerberos KDC on a loopback port, with its own realm, database and `krb5.conf`.

use crate::setup;
use crate::wait::eventually;
use anyhow::{Context, Result, ensure};
use keld_env::os::free_port;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// A running KDC. Dropping it kills the process.
#[derive(Debug)]
pub struct Kdc {
    directory: TempDir,
    /// The root of the extracted Debian packages.
    programs: PathBuf,
    libraries: PathBuf,
    child: Option<Child>,
}

impl Kdc {
    /// The KDC's realm, which is the default realm of its `krb5.conf`.
    pub const REALM: &str = "KELD.TEST";

    /// Creates an empty realm, starts its KDC and waits until it listens.
    pub fn start() -> Result<Self> {
        let programs = setup::kerberos()?;
        let libraries = programs.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
        let directory = tempfile::Builder::new().prefix("keld-kdc-").tempdir()?;
        let mut kdc = Self { directory, programs, libraries, child: None };
        let (realm, port, here) = (Self::REALM, free_port()?, kdc.directory().display());
        // TCP only, and no DNS lookups.
        let config = format!(
            "[libdefaults]\n default_realm = {realm}\n udp_preference_limit = 1\n\
             dns_lookup_kdc = false\n dns_lookup_realm = false\n dns_uri_lookup = false\n\
             dns_canonicalize_hostname = false\n rdns = false\n qualify_shortname = \"\"\n\
             default_ccache_name = FILE:{here}/tickets\n\
             [realms]\n {realm} = {{\n kdc = 127.0.0.1:{port}\n }}\n"
        );
        let profile = format!(
            "[kdcdefaults]\n kdc_listen = \"\"\n kdc_tcp_listen = 127.0.0.1:{port}\n\
             [realms]\n {realm} = {{\n database_name = {here}/principals\n\
             key_stash_file = {here}/stash\n }}\n\
             [dbmodules]\n db_module_dir = {}/krb5/plugins/kdb\n\
             [logging]\n default = FILE:{here}/kdc.log\n",
            kdc.libraries.display()
        );
        fs::write(kdc.config(), config)?;
        fs::write(kdc.directory().join("kdc.conf"), profile)?;
        kdc.run("sbin/kdb5_util", &["create", "-s", "-P", "master"])?;
        let mut server = kdc.program("sbin/krb5kdc");
        kdc.child = Some(server.arg("-n").stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        eventually("the KDC listens", || {
            TcpStream::connect(("127.0.0.1", port)).map_err(|it| format!("{it}\n{}", kdc.log()))
        });
        Ok(kdc)
    }

    /// Creates a principal with `kadmin`'s `options`, and returns the path of its keytab.
    pub fn add(&self, principal: &str, options: &[&str]) -> Result<String> {
        let keytab = self.directory().join(format!("{}.keytab", principal.replace('/', "-")));
        let keytab = keytab.display().to_string();
        self.admin(&[&["add_principal", "-randkey"], options, &[principal]].concat())?;
        self.admin(&["ktadd", "-k", &keytab, principal])?;
        Ok(keytab)
    }

    /// Runs a `kadmin` command.
    pub fn admin(&self, command: &[&str]) -> Result<()> {
        self.run("sbin/kadmin.local", &[&["-p", "test"], command].concat())
    }

    /// Runs `kinit` to get a ticket for `principal` with its `keytab`. The ticket goes into the
    /// default ticket cache that the KDC's `krb5.conf` names.
    pub fn kinit(&self, principal: &str, keytab: &str) -> Result<()> {
        self.run("bin/kinit", &["-k", "-t", keytab, principal])
    }

    /// Builds a command for `program` whose Kerberos library uses this KDC's realm and writes files
    /// only in the KDC's directory.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command.stdin(Stdio::null()).env("KRB5_CONFIG", self.config()).env_remove("KRB5CCNAME");
        command.env("KRB5RCACHEDIR", self.directory()).env("LD_LIBRARY_PATH", &self.libraries);
        command
    }

    /// The path of `krb5.conf`.
    pub fn config(&self) -> PathBuf {
        self.directory().join("krb5.conf")
    }

    /// The KDC's temporary directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The KDC's log, which has a line for each ticket request.
    pub fn log(&self) -> String {
        fs::read_to_string(self.directory().join("kdc.log")).unwrap_or_default()
    }

    fn program(&self, name: &str) -> Command {
        let mut command = self.command(self.programs.join("usr").join(name));
        command.env("KRB5_KDC_PROFILE", self.directory().join("kdc.conf"));
        command
    }

    fn run(&self, name: &str, arguments: &[&str]) -> Result<()> {
        let output =
            self.program(name).args(arguments).output().with_context(|| name.to_owned())?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{name} {arguments:?}: {}\n{errors}", output.status);
        Ok(())
    }
}

impl Drop for Kdc {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Errors are expected if the process has already exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
