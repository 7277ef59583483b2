//! Tests that generate reference pages from the binary's own definitions, and check the manual
//! against them.
//!
//! A generator fails if its page is stale, and rewrites the page if `UPDATE_EXPECT=1` is set.

mod commands;
mod connectors;
mod manual_names;

/// Escapes text for a Markdown paragraph or table cell, and puts it on one line.
fn escape(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    // Even parts are outside of code spans.
    let parts = line.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}
