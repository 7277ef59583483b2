//! The package for Fedora, RHEL, SUSE and their derivatives.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use super::staging_dir::{Completions, Tree};
use super::{Content, DIRECTORY, output};

const COMPLETIONS: Completions = Completions { zsh: "usr/share/zsh/site-functions/_keld" };

/// Disables the post-processing of files by `rpmbuild`.
const NO_POST_PROCESSING: &str = "\
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
";

/// The path at which the RPM installs the node's config file. An upgrade keeps local changes to
/// that file.
const SETTINGS: &str = "/etc/keld/server.properties";

pub(super) fn pack(content: &Content<'_>) -> anyhow::Result<PathBuf> {
    let rpmbuild = crate::setup::rpmbuild()?;
    let version = content.version;
    let tree = Tree::of_packages(&format!("keld-{version}-rpm"), content, COMPLETIONS)?;
    let folder = Path::new(DIRECTORY).canonicalize()?;
    let spec = folder.join(format!("keld-{version}.spec"));
    fs::write(&spec, specification(content, &tree)?)?;
    let name = format!("keld-{version}-1.{}.rpm", std::env::consts::ARCH);
    let define = |name: &str, value: &str| ["--define".to_owned(), format!("{name} {value}")];
    let mut build = Command::new(rpmbuild);
    build.args(["-bb", "--quiet"]);
    build.args(define("_topdir", &folder.join("rpmbuild").display().to_string()));
    build.args(define("_rpmdir", &folder.display().to_string()));
    build.args(define("_rpmfilename", &name));
    output(build.arg(&spec))?;
    Ok(Path::new(DIRECTORY).join(name))
}

fn specification(content: &Content<'_>, tree: &Tree) -> anyhow::Result<String> {
    let level = if content.is_quick { 1 } else { 9 };
    let mut text = format!(
        "{NO_POST_PROCESSING}%global _binary_payload w{level}.gzdio\n\
         Name: keld\nVersion: {}\nRelease: 1\nLicense: Apache-2.0\n\
         Summary: Event streaming platform that is compatible with Apache Kafka\n\
         Requires(post): shadow-utils\nSuggests: krb5-libs\n\n%description\n\
         Broker, controller, schema registry, SQL, and the tools for them.\n\n\
         %install\nmkdir -p %{{buildroot}}\ncp -a {}/. %{{buildroot}}/\n\n\
         %files\n%defattr(-,root,root,-)\n\
         %dir /etc/keld\n%dir /usr/lib/keld\n%dir /usr/share/doc/keld\n",
        content.version,
        tree.root.display()
    );
    for file in tree.files()? {
        let kind = if file == SETTINGS { "%config(noreplace) " } else { "" };
        writeln!(text, "{kind}{file}")?;
    }
    for (when, script) in [("post", "postinst"), ("preun", "prerm"), ("postun", "postrm")] {
        let path = Path::new("packaging/scripts").join(script);
        let script =
            fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        write!(text, "\n%{when}\n{script}")?;
    }
    Ok(text)
}
