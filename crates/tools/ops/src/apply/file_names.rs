//! Maps file names to resource names. Characters that a file name cannot contain are
//! percent-encoded, as in `%2F`.

use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;

use crate::command_error::Failure;

/// A file that declares one resource for `keld apply`, with the resource name and extension parsed
/// from its file name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct DeclarationFile {
    /// The name of the declared resource, percent-decoded from the file name.
    pub(super) name: String,
    /// The file extension.
    pub(super) ending: String,
    pub(super) path: PathBuf,
}

/// Whether [`files`] skips this file name: hidden files and editors' backups.
pub(super) fn is_skipped(file: &str) -> bool {
    file.starts_with('.') || file.ends_with('~')
}

/// Removes the differences by which a file is likely to be misnamed: case, surrounding spaces, a
/// second extension, and the choice of separators.
pub(super) fn normalised(name: &str) -> String {
    let name = name.trim().to_lowercase();
    let extensions = [".properties", ".txt", ".avsc", ".json", ".proto"];
    let stem = extensions.into_iter().find_map(|extension| name.strip_suffix(extension));
    stem.unwrap_or(&name).replace(['_', '-'], ".")
}

/// Lists the resource declaration files in `folder`, sorted. A file whose extension is not in
/// `endings` is an error. If it were skipped, `--prune` would delete the resource that it declares.
pub(super) fn files(folder: &Path, endings: &[&str]) -> Result<Vec<DeclarationFile>, Failure> {
    let wrong = |error| Failure::failed(format!("cannot read {}: {error}", folder.display()));
    let mut files = Vec::new();
    for entry in folder.read_dir().map_err(wrong)? {
        let path = entry.map_err(wrong)?.path();
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if is_skipped(&file) {
            continue;
        }
        let named = file.rsplit_once('.').filter(|(_, ending)| endings.contains(ending));
        let (name, ending) = named.ok_or_else(|| {
            let known = endings.iter().map(|ending| format!("NAME.{ending}"));
            let known = known.collect::<Vec<_>>().join(" or ");
            Failure::failed(format!("{} has an unexpected extension", path.display()))
                .with_hint(format!("rename it to {known}, or move it elsewhere"))
        })?;
        let name = decoded(name).ok_or_else(|| {
            Failure::failed(format!("{}: write % as %25 in names", path.display()))
        })?;
        files.push(DeclarationFile { name, ending: ending.to_owned(), path });
    }
    files.sort();
    Ok(files)
}

/// Whether `folder` is empty or has a SQL file. Otherwise it belongs to another tool, such as Grafana.
pub(super) fn is_for_sql(folder: &Path) -> bool {
    // Reading the files reports why the directory is unreadable.
    let Ok(entries) = folder.read_dir() else { return !folder.is_file() };
    let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().to_lowercase());
    let names: Vec<String> = names.filter(|name| !is_skipped(name)).collect();
    names.is_empty() || names.iter().any(|name| name.contains(".sql"))
}

/// Percent-decodes a name. Returns `None` for a malformed escape or invalid UTF-8.
pub(super) fn decoded(text: &str) -> Option<String> {
    // The decoder itself keeps malformed escapes as they are.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_valid = text.split('%').skip(1).all(is_escape);
    percent_decode_str(text).decode_utf8().ok().filter(|_| is_valid).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::decoded;

    #[test]
    fn names_are_percent_decoded_strictly() {
        assert_eq!(decoded("CN=anna%2Cou=a%2fb").as_deref(), Some("CN=anna,ou=a/b"));
        assert_eq!(decoded("100%25").as_deref(), Some("100%"));
        for wrong in ["%", "%2", "%xy", "%+1", "%ff"] {
            assert_eq!(decoded(wrong), None, "{wrong}");
        }
    }
}
