//! What there is instead of a name that there is not.

/// The name that somebody meant, or else all of them, each behind a prefix that they have in common.
pub(crate) fn instead(prefix: &str, name: &str, known: &[&str]) -> String {
    if let Some(near) = keld_config::nearest(name, known.iter().copied()) {
        return format!("did you mean {prefix}{near}?");
    }
    let all: Vec<String> = known.iter().map(|known| format!("{prefix}{known}")).collect();
    format!("there are {}", all.join(", "))
}
