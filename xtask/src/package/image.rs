//! Builds a container image without a daemon, from `tar` layers and a few JSON files.
//!
//! The image contains only `keld` with its symlinks, `keld-sql`, their shared libraries, a shell
//! for Compose health checks, CA certificates, time zones and data directories. The archive is a
//! reproducible OCI layout that `docker load` also accepts.
//! The test image adds what Testcontainers' Kafka modules run.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::staging_dir::{Tree, scripts};
use super::{Content, DIRECTORY, finish, output};

/// The user and group IDs that run the node in the container image. Other Kafka images use the same
/// IDs, so their volumes stay writable.
const USER: &str = "1000:1000";

/// The directories in which the Kafka container images of Apache and Bitnami keep their scripts.
const SCRIPT_DIRECTORIES: [&str; 2] = ["opt/kafka/bin", "opt/bitnami/kafka/bin"];

/// The data directories of the Apache and Bitnami images, owned by `USER`.
const DATA: [&str; 3] = ["var/lib/kafka/data", "bitnami/kafka", "bitnami/kafka/data"];

/// Mozilla's CAs. The build machine's own bundle may also have private CAs, which must not ship.
const PUBLIC_CAS: &str = "/usr/share/ca-certificates/mozilla";

/// The tools that the start scripts of Testcontainers use.
const TEST_TOOLS: [&str; 7] = ["bash", "cat", "cut", "grep", "hostname", "sed", "sleep"];

/// Where the test image has each script of `packaging/testcontainers`.
const TEST_SCRIPTS: [(&str, &str); 7] = [
    ("etc/confluent/docker/bash-config", "no-op"),
    ("etc/confluent/docker/configure", "configure"),
    ("etc/confluent/docker/ensure", "no-op"),
    ("etc/confluent/docker/launch", "launch"),
    ("etc/confluent/docker/run", "run"),
    ("etc/kafka/docker/run", "run"),
    ("usr/bin/zookeeper-server-start", "no-op"),
];

/// The directories that Testcontainers' scripts write to, owned by `USER`.
const TEST_WRITABLE: [&str; 3] = ["etc/confluent", "etc/kafka", "home/keld"];

/// Testcontainers reads the tag as a version of Confluent Platform, and uses KRaft from this one.
const TEST_TAG: &str = "8.0.0";

/// An OCI layout with its layers, each with the digest of its uncompressed form.
pub(super) struct Image<'a> {
    content: Content<'a>,
    layout: Tree,
    layers: Vec<(Blob, String)>,
    name: &'static str,
    tag: &'a str,
    working_directory: &'static str,
}

pub(super) fn pack(content: &Content<'_>) -> anyhow::Result<PathBuf> {
    write(&Image::new(content)?)
}

pub(super) fn pack_for_testcontainers(content: &Content<'_>) -> anyhow::Result<PathBuf> {
    write(&Image::new(content)?.for_testcontainers()?)
}

impl<'a> Image<'a> {
    pub(super) fn new(content: &Content<'a>) -> anyhow::Result<Self> {
        let system = Tree::new("image-system")?;
        fill(&system, content)?;
        let program = Tree::new("image-program")?;
        program.programs(content)?;
        for folder in SCRIPT_DIRECTORIES {
            for script in scripts(content.binary)? {
                program.link(&format!("{folder}/{script}.sh"), "/usr/bin/keld")?;
            }
        }
        let layout = Tree::new("image")?;
        let layers = vec![
            layer(&layout, &system, &["--owner=0", "--group=0", "."], content)?,
            layer(&layout, &system, &data(), content)?,
            layer(&layout, &program, &["--owner=0", "--group=0", "."], content)?,
        ];
        let tag = content.version;
        Ok(Self { content: *content, layout, layers, name: "keld", tag, working_directory: "/" })
    }

    pub(super) fn for_testcontainers(mut self) -> anyhow::Result<Self> {
        let tree = Tree::new("image-testcontainers")?;
        for tool in TEST_TOOLS {
            let program = Path::new("/bin").join(tool);
            let bytes = fs::read(&program).with_context(|| format!("read /bin/{tool}"))?;
            tree.file(&format!("bin/{tool}"), &bytes, 0o755)?;
            copy_libraries(&tree, linked(&program)?)?;
        }
        for (to, script) in TEST_SCRIPTS {
            tree.file(to, &fs::read(format!("packaging/testcontainers/{script}"))?, 0o755)?;
        }
        tree.folder("etc/kafka/secrets", 0o755)?;
        tree.folder("home/keld", 0o755)?;

        let mut writable = vec!["--owner=1000", "--group=1000"];
        writable.extend(TEST_WRITABLE);
        for arguments in [vec!["--owner=0", "--group=0", "."], writable] {
            self.layers.push(layer(&self.layout, &tree, &arguments, &self.content)?);
        }
        Ok(Self {
            name: "keld-testcontainers",
            tag: TEST_TAG,
            working_directory: "/home/keld",
            ..self
        })
    }
}

/// Writes the archive of `image`, and returns its path.
pub(super) fn write(image: &Image<'_>) -> anyhow::Result<PathBuf> {
    let Image { layout, layers, name, tag, .. } = image;
    let version = image.content.version;
    let config = blob(layout, &serde_json::to_vec(&config(image))?)?;
    let layers: Vec<&Blob> = layers.iter().map(|(layer, _)| layer).collect();
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config.named("application/vnd.oci.image.config.v1+json"),
        "layers": layers
            .iter()
            .map(|layer| layer.named("application/vnd.oci.image.layer.v1.tar+gzip"))
            .collect::<Vec<_>>(),
    });
    let manifest = blob(layout, &serde_json::to_vec(&manifest)?)?;
    let mut named = manifest.named("application/vnd.oci.image.manifest.v1+json");
    named["annotations"] = json!({ "org.opencontainers.image.ref.name": tag });
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [named],
    });
    let of_docker = json!([{
        "Config": config.path(),
        "RepoTags": [format!("{name}:{tag}")],
        "Layers": layers.iter().map(|layer| layer.path()).collect::<Vec<_>>(),
    }]);
    let layout_version = json!({ "imageLayoutVersion": "1.0.0" });
    for (name, value) in
        [("index.json", index), ("manifest.json", of_docker), ("oci-layout", layout_version)]
    {
        layout.file(name, &serde_json::to_vec(&value)?, 0o644)?;
    }
    let package = Path::new(DIRECTORY).join(format!("{name}_{version}_{}.oci.tar", architecture()));
    tar(&package, &layout.root, &["--owner=0", "--group=0", "."])?;
    Ok(package)
}

/// The CPU architecture by its Go name, as OCI requires.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The OCI image configuration.
fn config(image: &Image<'_>) -> Value {
    let layers = &image.layers;
    json!({
        "architecture": architecture(),
        "os": "linux",
        "config": {
            "User": USER,
            "Env": ["PATH=/usr/bin:/bin:/opt/kafka/bin", "KRB5RCACHEDIR=/tmp"],
            "Cmd": ["/usr/bin/keld", "container"],
            "WorkingDir": image.working_directory,
            "ExposedPorts": { "9092/tcp": {} },
            "Volumes": { "/var/lib/kafka/data": {} },
            "StopSignal": "SIGTERM",
            "Labels": {
                "org.opencontainers.image.title": "Keld",
                "org.opencontainers.image.description":
                    "An event streaming platform that is compatible with Apache Kafka",
                "org.opencontainers.image.licenses": "Apache-2.0",
                "org.opencontainers.image.version": image.content.version,
            },
        },
        "rootfs": {
            "type": "layers",
            "diff_ids": layers.iter().map(|(_, id)| format!("sha256:{id}")).collect::<Vec<_>>(),
        },
    })
}

/// Adds the container image's system files to `tree`: a shell, shared libraries, `/etc` files and
/// empty directories. Keld's executables are not added.
fn fill(tree: &Tree, content: &Content<'_>) -> anyhow::Result<()> {
    let shell = Path::new("/bin/sh").canonicalize()?;
    let mut libraries = BTreeSet::new();
    for program in [content.binary, &content.sql_binary(), &shell] {
        libraries.extend(linked(program)?);
    }
    // The binary loads the Kerberos library at run time, so `ldd` does not list it.
    let kerberos = format!("/lib/{}-linux-gnu/libgssapi_krb5.so.2", std::env::consts::ARCH);
    let kerberos = PathBuf::from(kerberos);
    ensure!(kerberos.is_file(), "the image needs {}: install libgssapi-krb5-2", kerberos.display());
    libraries.extend(linked(&kerberos)?);
    libraries.insert(kerberos);
    copy_libraries(tree, libraries)?;
    tree.file("bin/sh", &fs::read(&shell)?, 0o755)?;
    let user = "root:x:0:0:root:/:/bin/sh\nkeld:x:1000:1000:keld:/var/lib/kafka:/bin/sh\n";
    tree.file("etc/passwd", user.as_bytes(), 0o644)?;
    tree.file("etc/group", b"root:x:0:\nkeld:x:1000:\n", 0o644)?;
    tree.file("etc/nsswitch.conf", b"hosts: files dns\n", 0o644)?;
    tree.file("usr/share/doc/keld/copyright", &fs::read("LICENSE")?, 0o644)?;
    tree.folder("mnt/shared/config", 0o755)?;
    tree.folder("tmp", 0o1777)?;
    tree.file("etc/ssl/certs/ca-certificates.crt", &ca_bundle()?, 0o644)?;
    copy_time_zones(tree)?;
    DATA.iter().try_for_each(|folder| tree.folder(folder, 0o775))
}

fn ca_bundle() -> anyhow::Result<Vec<u8>> {
    let entries =
        fs::read_dir(PUBLIC_CAS).context("the image needs CAs: install ca-certificates")?;
    let paths: BTreeSet<PathBuf> =
        entries.map(|it| it.map(|it| it.path())).collect::<Result<_, _>>()?;
    let certificates: Vec<Vec<u8>> = paths.iter().map(fs::read).collect::<Result<_, _>>()?;
    Ok(certificates.join(&b'\n'))
}

fn copy_time_zones(tree: &Tree) -> anyhow::Result<()> {
    let mut copy = Command::new("cp");
    copy.args(["--archive", "/usr/share/zoneinfo"]).arg(tree.root.join("usr/share"));
    finish(&mut copy).context("the image needs time zones: install tzdata")?;
    tree.file("etc/localtime", &fs::read("/usr/share/zoneinfo/UTC")?, 0o644)
}

fn copy_libraries(tree: &Tree, libraries: impl IntoIterator<Item = PathBuf>) -> anyhow::Result<()> {
    for library in libraries {
        let path = library.display().to_string();
        let bytes = fs::read(&library).with_context(|| format!("read {path}"))?;
        // The image has no `ld.so.cache`, so its loader searches only the standard directories.
        let name = library.file_name().unwrap_or_default().display();
        let to = match path.starts_with("/lib") || path.starts_with("/usr/lib") {
            true => path[1..].to_owned(),
            false => format!("lib/{}-linux-gnu/{name}", std::env::consts::ARCH),
        };
        tree.file(&to, &bytes, 0o755)?;
    }
    Ok(())
}

/// The `tar` arguments for a container image layer that holds only the data directories, owned by
/// the node's user. A container with any other user ID gets the group 0.
fn data() -> Vec<&'static str> {
    let mut arguments = vec!["--no-recursion", "--owner=1000", "--group=0"];
    arguments.extend(DATA);
    arguments
}

/// A program's shared libraries, including the loader. Empty for a static binary.
fn linked(program: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let lines = output(Command::new("ldd").arg(program)).unwrap_or_default();
    let path = |line: &str| {
        let place = line.split_once("=>").map_or(line, |(_, place)| place).trim();
        let place = place.split(" (").next().unwrap_or_default().trim();
        place.starts_with('/').then(|| PathBuf::from(place))
    };
    ensure!(!lines.contains("not found"), "{}: {lines}", program.display());
    Ok(lines.lines().filter_map(path).collect())
}

/// A content-addressed file of the OCI layout.
#[derive(Clone, Debug)]
struct Blob {
    digest: String,
    size: u64,
}

impl Blob {
    fn named(&self, kind: &str) -> Value {
        json!({ "mediaType": kind, "digest": format!("sha256:{}", self.digest), "size": self.size })
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.digest)
    }
}

fn blob(layout: &Tree, bytes: &[u8]) -> anyhow::Result<Blob> {
    layout.file("new", bytes, 0o644)?;
    adopt(layout, &layout.root.join("new"))
}

/// Moves `file` into the OCI image layout, where it is stored as a blob named after its digest.
fn adopt(layout: &Tree, file: &Path) -> anyhow::Result<Blob> {
    let blob = Blob { digest: sum(file)?, size: fs::metadata(file)?.len() };
    let to = layout.root.join(blob.path());
    fs::create_dir_all(to.parent().context("a folder")?)?;
    fs::rename(file, to)?;
    Ok(blob)
}

fn sum(file: &Path) -> anyhow::Result<String> {
    let line = output(Command::new("sha256sum").arg(file))?;
    Ok(line.split(' ').next().unwrap_or_default().to_owned())
}

/// Builds a compressed container image layer. Also returns the digest of the uncompressed layer.
fn layer(
    layout: &Tree,
    tree: &Tree,
    arguments: &[&str],
    content: &Content<'_>,
) -> anyhow::Result<(Blob, String)> {
    let file = layout.root.join("layer.tar");
    tar(&file, &tree.root, arguments)?;
    let id = sum(&file)?;
    let level = if content.is_quick { "-1" } else { "-9" };
    finish(Command::new("gzip").args(["--no-name", level]).arg(&file))?;
    Ok((adopt(layout, &layout.root.join("layer.tar.gz"))?, id))
}

/// Creates a reproducible tar archive of a directory.
fn tar(to: &Path, folder: &Path, arguments: &[&str]) -> anyhow::Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--sort=name", "--mtime=@0", "--numeric-owner", "--format=gnu"]);
    tar.arg("--file").arg(to).arg("--directory").arg(folder);
    finish(tar.args(arguments))
}
