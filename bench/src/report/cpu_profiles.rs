//! Renders the documentation section for one CPU profile: a link to its flame graph, and a table of
//! the functions with the most self time.

use serde_json::Value;

/// The number of functions that a CPU profile lists in the documentation. The raw results have
/// more.
const FUNCTIONS_SHOWN: usize = 5;

/// Renders a CPU profile as a generated documentation block, and returns the block's name and text.
pub(super) fn block(profile: &Value) -> (String, String) {
    let [id, title] = ["id", "title"].map(|key| profile[key].as_str().unwrap_or_default());
    let mut text = format!("[Flame graph](data/{id}-flame.svg) of {title}.\n\n");
    text += "| Function | Self time, % |\n|---|---|\n";
    for function in profile["functions"].as_array().into_iter().flatten().take(FUNCTIONS_SHOWN) {
        let name = function[0].as_str().unwrap_or_default().replace('|', "\\|");
        text += &format!("| `{name}` | {:.1} |\n", function[1].as_f64().unwrap_or(f64::NAN));
    }
    (format!("{id}-profile"), text)
}
