//! Generates the source and sink tables of `docs/reference/connectors.md` from the connector types.

use expect_test::expect_file;
use keld_connect::KINDS;
use keld_pipes::{Kind, Setting, SettingType};

use super::escape;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/connectors.md");

/// The heading at which the generated part of the connector reference page starts. The text above
/// it is written by hand.
const FIRST_HEADING: &str = "\n## Sources\n";

const NOTICE: &str = "\n<!-- The rest of this page is generated from the connector types by \
                      `UPDATE_EXPECT=1 cargo test -p keld reference`. -->\n";

fn capitalized(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).collect()
}

fn title(name: &str) -> String {
    match name {
        "http" | "otlp" => name.to_uppercase(),
        "mysql" => "MySQL".to_owned(),
        "opensearch" => "OpenSearch".to_owned(),
        "postgres" => "PostgreSQL".to_owned(),
        _ => capitalized(name),
    }
}

fn row(role: &str, setting: &Setting) -> String {
    let is_prefix = setting.name.ends_with('.');
    let suffix = if is_prefix { "NAME" } else { "" };
    let default = match setting.default {
        None if is_prefix => "none".to_owned(),
        None => "required".to_owned(),
        Some("") => "none".to_owned(),
        Some(value) => escape(&format!("`{value}`")),
    };
    let values = match setting.form {
        SettingType::Secret => "secret".to_owned(),
        SettingType::Number(min, max) if max >= i64::MAX.unsigned_abs() => {
            format!("at least {min}")
        }
        SettingType::Number(min, max) => format!("{min} to {max}"),
        SettingType::Word(words) => format!("`{}`", words.join("`, `")),
        SettingType::Pattern => "regular expression".to_owned(),
        _ => "text".to_owned(),
    };
    let about = escape(setting.about);
    format!("| `{role}.{}{suffix}` | {default} | {values} | {about} |\n", setting.name)
}

/// Generates the section of the connector reference page for one connector type. `role` is `source`
/// or `sink`.
fn section(role: &str, kind: &Kind) -> String {
    let rows: String = kind.settings.iter().map(|setting| row(role, setting)).collect();
    format!(
        "\n### {} {role}\n\n`{role}={}`: {}\n\n\
         | Setting | Default | Values | Description |\n|---|---|---|---|\n{rows}",
        title(kind.name),
        kind.name,
        escape(kind.about)
    )
}

#[test]
fn the_connector_reference_is_current() {
    let current = std::fs::read_to_string(PAGE).expect("the page");
    let (introduction, _) = current.split_once(FIRST_HEADING).expect("the heading");
    let mut page = format!("{introduction}{FIRST_HEADING}{NOTICE}");
    page.extend(KINDS.sources.iter().map(|kind| section("source", kind)));
    page += "\n## Sinks\n";
    page.extend(KINDS.sinks.iter().map(|kind| section("sink", kind)));
    expect_file![PAGE].assert_eq(&page);
}
