//! "Did you mean" hints for unknown names.

/// Builds a hint for the unknown name `name`. It suggests the closest of the `known` names, or
/// lists them all if none is close. `prefix` is put before each name in the hint.
pub(crate) fn did_you_mean(prefix: &str, name: &str, known: &[&str]) -> String {
    if let Some(near) = keld_config::nearest(name, known.iter().copied()) {
        return format!("did you mean {prefix}{near}?");
    }
    let all: Vec<String> = known.iter().map(|known| format!("{prefix}{known}")).collect();
    format!("choose from {}", all.join(", "))
}
