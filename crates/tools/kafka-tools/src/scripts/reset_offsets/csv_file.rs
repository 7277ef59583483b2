//! Parses the CSV file of `--from-file`: `topic,partition,offset`, optionally preceded by the
//! group.
//!
//! Spreadsheet exports are accepted: semicolons or tabs, quotes, and empty rows and columns.
//! Offsets that a spreadsheet rounded are rejected.

use keld_types::{GroupId, PartitionIndex, TopicName, TopicPartition};

use super::Plan;
use keld_ops::command_error::Failure;

/// Puts an apostrophe before a name that a spreadsheet would evaluate as a formula. A name that
/// already looks guarded gets another one, so that two names never share a field.
pub(super) fn guard_formula(name: &str) -> String {
    if is_formula(name) { format!("'{name}") } else { name.to_owned() }
}

/// Reverses [`guard_formula`].
fn unguard_formula(field: &str) -> &str {
    field.strip_prefix('\'').filter(|name| is_formula(name)).unwrap_or(field)
}

fn is_formula(name: &str) -> bool {
    name.trim_start_matches('\'').starts_with(['=', '+', '-', '@', '\t', '\r'])
}

/// Parses the CSV `text` of `--from-file` and returns the offsets of `group`, or `None` if it has
/// none. If only a `single` group is being reset, the group column is optional.
pub(super) fn parse(text: &str, group: &GroupId, single: bool) -> Result<Option<Plan>, Failure> {
    let mut plan: Option<Plan> = None;
    for (number, line) in rows(text) {
        let fields = fields(line);
        if fields.is_empty() || is_heading(&fields) {
            continue;
        }
        let wrong = |what: String| {
            Failure::failed(format!("line {number}: {what}"))
                .with_hint("write topic,partition,offset or group,topic,partition,offset")
        };
        let (name, [topic, partition, offset]) = match &fields[..] {
            [topic, partition, offset] if single => (group.as_str(), [topic, partition, offset]),
            [name, topic, partition, offset] => (unguard_formula(name), [topic, partition, offset]),
            _ => return Err(wrong(format!("`{line}` is not a reset plan"))),
        };
        if name != group.as_str() {
            continue;
        }
        let (topic, partition, offset) = (topic.trim(), partition.trim(), offset.trim());
        let index = partition.parse().map(PartitionIndex::new);
        let index = index.map_err(|_| wrong(format!("`{partition}` is not a partition number")))?;
        let offset = offset.parse().map_err(|_| {
            wrong(format!("`{offset}` is not an offset: expected an integer with all its digits"))
        })?;
        let partition = TopicPartition::new(TopicName::new(topic), index);
        plan.get_or_insert_with(Plan::new).insert(partition, offset);
    }
    Ok(plan)
}

/// Splits CSV text into rows, each with the number of its first line. A line break inside quotes
/// does not end a row that starts with a quote, because a group name may contain line breaks.
fn rows(text: &str) -> Vec<(usize, &str)> {
    let (mut found, mut start, mut is_quoted) = (Vec::new(), 0, false);
    let (mut first_line, mut line) = (1, 1);
    for (at, letter) in text.char_indices() {
        if letter == '"' && text[start..].starts_with('"') {
            is_quoted = !is_quoted;
        } else if letter == '\n' || (letter == '\r' && !text[at..].starts_with("\r\n")) {
            line += 1;
            if !is_quoted {
                found.push((first_line, text[start..at].trim_end_matches('\r')));
                (start, first_line) = (at + 1, line);
            }
        }
    }
    found.push((first_line, &text[start..]));
    found
}

/// Splits a CSV line of an offsets file into fields, using whichever separator yields three or four
/// of them. Empty trailing fields are ignored, and a blank line has no fields.
fn fields(line: &str) -> Vec<String> {
    let split = |separator| {
        let mut fields = split(line, separator);
        while fields.last().is_some_and(|field| field.trim().is_empty()) {
            fields.pop();
        }
        fields
    };
    let fits = |fields: &Vec<String>| matches!(fields.len(), 0 | 3 | 4);
    [',', ';', '\t'].into_iter().map(split).find(fits).unwrap_or_else(|| vec![line.to_owned()])
}

/// Splits a CSV line at each `separator` that is outside quotes.
fn split(line: &str, separator: char) -> Vec<String> {
    let (mut fields, mut start, mut is_quoted) = (Vec::new(), 0, false);
    for (at, letter) in line.char_indices() {
        if letter == '"' {
            is_quoted = !is_quoted;
        } else if letter == separator && !is_quoted {
            fields.push(unquote(&line[start..at]));
            start = at + letter.len_utf8();
        }
    }
    fields.push(unquote(&line[start..]));
    fields
}

/// Removes the spaces around a field, then its quotes. A doubled quote inside quotes is a literal
/// quote.
fn unquote(field: &str) -> String {
    let field = field.trim();
    match field.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None => field.to_owned(),
    }
}

/// Whether the line is a header row or a spreadsheet's `sep=` directive.
fn is_heading(fields: &[String]) -> bool {
    let is_name = |field: &String| {
        let name = field.to_lowercase().replace(['-', '_', ' '], "");
        matches!(name.as_str(), "group" | "topic" | "partition" | "offset" | "newoffset")
    };
    fields.iter().all(is_name) || matches!(fields, [only] if only.trim().starts_with("sep="))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(topic: &str, index: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index))
    }

    fn read(text: &str, single: bool) -> Result<Option<Plan>, String> {
        parse(text, &GroupId::new("g"), single).map_err(|failure| failure.message().to_owned())
    }

    #[test]
    fn plans_are_parsed_with_and_without_a_group_column() {
        let both = Plan::from([(partition("t", 0), 5), (partition("t", 1), 7)]);
        assert_eq!(read("t,0,5\nt,1,7\n", true), Ok(Some(both)));
        let of_group = Plan::from([(partition("t", 0), 5)]);
        assert_eq!(read("g,t,0,5\nh,t,0,6\n", false), Ok(Some(of_group)));
        assert_eq!(read("h,t,0,6\n", false), Ok(None));
        assert_eq!(read("", true), Ok(None));
    }

    #[test]
    fn spreadsheet_csv_variants_parse_to_the_same_plan() {
        let plan = read("t,0,5\nt,1,7\n", true);
        for text in [
            "t;0;5\r\nt;1;7\r\n",
            "t\t0\t5\rt\t1\t7",
            "\"t\",\"0\",\"5\"\n\n\"t\", \"1\", \"7\"",
            "t,0,5,\nt,1,7,\n,,,\n",
            "sep=;\nTopic;Partition;New-Offset\nt;0;5\nt;1;7",
        ] {
            assert_eq!(read(text, true), plan, "{text:?}");
        }
    }

    #[test]
    fn a_quoted_group_name_may_span_lines() {
        let text = "\"a\nb\r\",t,0,4\r\ng,t,0,5\r\n";
        assert_eq!(read(text, false), Ok(Some(Plan::from([(partition("t", 0), 5)]))));
        let plan = parse(text, &GroupId::new("a\nb\r"), false).expect("valid");
        assert_eq!(plan, Some(Plan::from([(partition("t", 0), 4)])));
        let message = "line 5: `x` is not a reset plan";
        assert_eq!(read(&format!("{text}x"), false), Err(message.to_owned()));
    }

    #[test]
    fn invalid_lines_are_reported() {
        for (text, message) in [
            ("t,x,5", "line 1: `x` is not a partition number"),
            ("t,5", "line 1: `t,5` is not a reset plan"),
            ("Offsets\n\nt,0,5", "line 1: `Offsets` is not a reset plan"),
            (
                "t,0,5\nt,1,1.23457E+11",
                "line 2: `1.23457E+11` is not an offset: expected an integer with all its digits",
            ),
            (
                "t,0,\"1,234\"",
                "line 1: `1,234` is not an offset: expected an integer with all its digits",
            ),
        ] {
            assert_eq!(read(text, true), Err(message.to_owned()));
        }
    }
}
