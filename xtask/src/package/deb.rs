//! The package for Debian and its derivatives.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::staging_dir::{Completions, Tree};
use super::{Content, DIRECTORY, finish, output};

const COMPLETIONS: Completions = Completions { zsh: "usr/share/zsh/vendor-completions/_keld" };

pub(super) fn pack(content: &Content<'_>) -> anyhow::Result<PathBuf> {
    let version = content.version;
    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    let tree = Tree::of_packages(&format!("keld-{version}"), content, COMPLETIONS)?;
    for script in ["postinst", "prerm", "postrm"] {
        let text = fs::read(Path::new("packaging/scripts").join(script))?;
        tree.file(&format!("DEBIAN/{script}"), &text, 0o755)?;
    }
    tree.file("DEBIAN/conffiles", b"/etc/keld/server.properties\n", 0o644)?;
    let control = format!(
        "Package: keld\nVersion: {version}\nArchitecture: {architecture}\nSection: net\n\
         Priority: optional\nMaintainer: Keld <keld@keld.invalid>\n\
         Depends: libc6, libgcc-s1, passwd\n\
         Recommends: ca-certificates, tzdata\n\
         Suggests: libgssapi-krb5-2\n\
         Description: event streaming platform that is compatible with Apache Kafka\n \
         Broker, controller, schema registry, SQL, and the tools for them.\n"
    );
    tree.file("DEBIAN/control", control.as_bytes(), 0o644)?;
    let package = Path::new(DIRECTORY).join(format!("keld_{version}_{architecture}.deb"));
    let level = if content.is_quick { "-z1" } else { "-z9" };
    let mut pack = Command::new("dpkg-deb");
    pack.args(["--build", "--root-owner-group", "-Zgzip", level]).arg(&tree.root).arg(&package);
    finish(pack.stdout(std::process::Stdio::null()))?;
    Ok(package)
}
