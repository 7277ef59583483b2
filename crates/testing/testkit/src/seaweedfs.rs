//! SeaweedFS on loopback: an S3 server that checks signatures and checksums.

use crate::setup;
use crate::wait::eventually_within;
use anyhow::{Context, Result, bail, ensure};
use keld_env::os::free_port;
use serde_json::json;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const BUCKET: &str = "events";
const KEY_ID: &str = "test-key";
const SECRET_KEY: &str = "test-secret";
const START_TIMEOUT: Duration = Duration::from_secs(180);

/// A running SeaweedFS server with one empty bucket. Dropping it kills the process.
#[derive(Debug)]
pub struct SeaweedFs {
    child: Child,
    directory: TempDir,
    filer_port: u16,
    s3_port: u16,
    /// The paths of the Unix socket files that SeaweedFS creates for its gRPC ports.
    sockets: Vec<String>,
}

impl SeaweedFs {
    /// Starts the SeaweedFS server and waits until its bucket exists. Writes are slow for about the
    /// first 15 seconds, while SeaweedFS's master service warms up.
    pub fn start() -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("keld-s3-").tempdir()?;
        let credentials = json!([{ "accessKey": KEY_ID, "secretKey": SECRET_KEY }]);
        let actions = ["Admin", "Read", "Write", "List"];
        let user = json!({ "name": "keld", "credentials": credentials, "actions": actions });
        fs::write(directory.path().join("s3.json"), json!({ "identities": [user] }).to_string())?;
        let (filer_port, s3_port) = (free_port()?, free_port()?);
        let mut command = Command::new(anyhow::Context::context(
            setup::seaweedfs()?,
            "SeaweedFS is not installed",
        )?);
        command.current_dir(directory.path()).args(["-logtostderr", "server", "-dir=.", "-s3"]);
        command.args(["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        command.args(["-s3.config=s3.json", "-s3.port.iceberg=0", "-master.peers=none"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        command.args(["-master.volumeSizeLimitMB=256", "-volume.max=64", "-volume.minFreeSpace=0"]);
        command.args([format!("-filer.port={filer_port}"), format!("-s3.port={s3_port}")]);
        for name in ["master.port", "volume.port"] {
            command.arg(format!("-{name}={}", free_port()?));
        }
        let mut sockets = Vec::new();
        for name in ["master", "volume", "filer", "s3"] {
            let port = free_port()?;
            command.arg(format!("-{name}.port.grpc={port}"));
            sockets.push(format!("/tmp/seaweedfs-{name}-grpc-{port}.sock"));
        }
        // The default of seven volumes at once takes ten seconds.
        command.env("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1");
        let log = File::create(directory.path().join("output.txt"))?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        let mut server = Self {
            child: child.context("start SeaweedFS")?,
            directory,
            filer_port,
            s3_port,
            sockets,
        };
        let exited = eventually_within("SeaweedFS stores objects", START_TIMEOUT, || match server
            .child
            .try_wait()?
        {
            Some(status) => Ok(Some(status)),
            None => server.probe().map(|()| None),
        });
        if let Some(status) = exited {
            let output = fs::read_to_string(server.directory.path().join("output.txt"))?;
            bail!("SeaweedFS exited with {status}:\n{output}");
        }
        Ok(server)
    }

    /// Returns the broker options that store tiered data on this SeaweedFS server, under `prefix`
    /// in its bucket.
    pub fn options(&self, prefix: &str) -> Vec<(&'static str, String)> {
        vec![
            ("keld.remote.location", format!("s3://{BUCKET}/{prefix}")),
            ("keld.remote.endpoint", format!("http://127.0.0.1:{}", self.s3_port)),
            ("keld.remote.access.key.id", KEY_ID.to_owned()),
            ("keld.remote.secret.access.key", SECRET_KEY.to_owned()),
        ]
    }

    /// Writes a file through the SeaweedFS filer's HTTP API. This creates the bucket and its first
    /// storage volume.
    fn probe(&self) -> Result<()> {
        TcpStream::connect((Ipv4Addr::LOCALHOST, self.s3_port))?;
        let mut filer = TcpStream::connect((Ipv4Addr::LOCALHOST, self.filer_port))?;
        filer.set_read_timeout(Some(Duration::from_secs(30)))?;
        let request = format!("PUT /buckets/{BUCKET}/probe HTTP/1.0\r\nContent-Length: 1\r\n\r\n1");
        filer.write_all(request.as_bytes())?;
        let mut response = String::new();
        filer.read_to_string(&mut response)?;
        ensure!(response.starts_with("HTTP/1.0 201"), "{response}");
        Ok(())
    }
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        // Errors are expected if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        for socket in &self.sockets {
            let _ = fs::remove_file(socket);
        }
    }
}
