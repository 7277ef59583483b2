//! "Did you mean" hints for unknown names.

/// Suggests the known name closest to `name`, or lists all known names. Each is shown with
/// `prefix`.
pub(crate) fn did_you_mean(prefix: &str, name: &str, known: &[&str]) -> String {
    if let Some(near) = keld_config::nearest(name, known.iter().copied()) {
        return format!("did you mean {prefix}{near}?");
    }
    let all: Vec<String> = known.iter().map(|known| format!("{prefix}{known}")).collect();
    format!("choose from {}", all.join(", "))
}
