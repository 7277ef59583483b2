//! Maps a certificate's distinguished name to a user name (`ssl.principal.mapping.rules`).
//!
//! A rule is `DEFAULT`, which keeps the name unchanged, or `RULE:pattern/replacement/` with an
//! optional `L` or `U` suffix for lower or upper case. The first rule that matches the whole name
//! applies.

use regex::Regex;

/// The parsed `ssl.principal.mapping.rules`: an ordered list of rules that map a client
/// certificate's subject to a user name.
#[derive(Clone, Debug)]
pub struct MappingRules {
    text: String,
    rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace { pattern: Regex, replacement: String, case: Case },
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Unchanged,
    Lower,
    Upper,
}

/// A malformed principal mapping rule.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("ssl.principal.mapping.rules: invalid rule `{rule}`{reason}")]
pub struct InvalidRule {
    rule: String,
    reason: String,
}

impl MappingRules {
    /// Parses the value of `ssl.principal.mapping.rules`.
    pub fn parse(text: &str) -> Result<Self, InvalidRule> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let invalid = |reason: String| InvalidRule { rule: rest.to_owned(), reason };
            let (rule, after) = if let Some(after) = rest.strip_prefix("DEFAULT") {
                (Rule::Default, after)
            } else {
                let read = rest.strip_prefix("RULE:").and_then(|parts| {
                    let (pattern, parts) = until_slash(parts)?;
                    Some((pattern, until_slash(parts)?))
                });
                let Some((pattern, (replacement, after))) = read else {
                    let form = ": expected DEFAULT or RULE:pattern/replacement/";
                    return Err(invalid(form.to_owned()));
                };
                let pattern = Regex::new(&format!("^(?:{pattern})$"))
                    .map_err(|error| invalid(format!(": {error}")))?;
                let (case, after) = match after.as_bytes().first() {
                    Some(b'L') => (Case::Lower, &after[1..]),
                    Some(b'U') => (Case::Upper, &after[1..]),
                    _ => (Case::Unchanged, after),
                };
                (Rule::Replace { pattern, replacement: replacement.to_owned(), case }, after)
            };
            rules.push(rule);
            let after = after.trim_start();
            if !after.is_empty() && !after.starts_with(',') {
                return Err(invalid(format!(", unmatched substring: `{after}`")));
            }
            rest = after.trim_start_matches(',').trim_start();
        }
        Ok(Self { text: text.trim().to_owned(), rules })
    }

    /// Maps a distinguished name to a user name. Returns `None` if no rule matches.
    pub fn apply(&self, name: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| match rule {
            Rule::Default => Some(name.to_owned()),
            Rule::Replace { pattern, replacement, case } => {
                let groups = pattern.captures(name)?;
                let user = expanded(replacement, &groups);
                Some(match case {
                    Case::Unchanged => user,
                    Case::Lower => user.to_lowercase(),
                    Case::Upper => user.to_uppercase(),
                })
            }
        })
    }

    /// The source text of the rules.
    pub fn text(&self) -> &str {
        &self.text
    }
}

/// Splits `text` at the first unescaped slash.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_protected = false;
    for (at, letter) in text.char_indices() {
        match letter {
            _ if is_protected => is_protected = false,
            '\\' => is_protected = true,
            '/' => return Some((text.get(..at)?, text.get(at + 1..)?)),
            _ => {}
        }
    }
    None
}

/// Expands regex group references such as `$1` in `replacement`. As in Kafka, trailing digits are
/// dropped from a reference until it names an existing group. If it never does, the reference is
/// kept as literal text.
fn expanded(replacement: &str, groups: &regex::Captures<'_>) -> String {
    let mut text = String::new();
    let mut letters = replacement.char_indices().peekable();
    while let Some((at, letter)) = letters.next() {
        match letter {
            '\\' => text.extend(letters.next().map(|(_, letter)| letter)),
            '$' => {
                let digits = replacement.get(at + 1..).unwrap_or_default();
                let count = digits.bytes().take_while(u8::is_ascii_digit).count();
                let fitting = (1..=count).rev().find_map(|count| {
                    let group: usize = digits.get(..count)?.parse().ok()?;
                    (group < groups.len()).then_some((count, group))
                });
                match fitting {
                    Some((count, group)) => {
                        text.push_str(groups.get(group).map_or("", |found| found.as_str()));
                        for _ in 0..count {
                            letters.next();
                        }
                    }
                    None => text.push('$'),
                }
            }
            other => text.push(other),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapped(rules: &str, name: &str) -> Option<String> {
        MappingRules::parse(rules).expect("rules").apply(name)
    }

    #[test]
    fn the_first_matching_rule_determines_the_user_name() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, \
                     RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
                     RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U, DEFAULT";
        for (name, user) in [
            ("CN=Duke,OU=ServiceUsers,O=Org,C=US", "Duke"),
            ("CN=duke,OU=SME,O=mycp,L=Fulton,ST=MD,C=US", "duke@sme"),
            ("cn=zoo.dev,O=x", "ZOO.DEV"),
            ("O=Other", "O=Other"),
        ] {
            assert_eq!(mapped(rules, name).as_deref(), Some(user), "{name}");
        }
        assert_eq!(mapped("RULE:^CN=(a)$/$1/", "CN=b"), None);
    }

    #[test]
    fn references_to_missing_capture_groups_are_literal_text() {
        assert_eq!(mapped("RULE:^CN=(.*)$/$1@$4/", "CN=a").as_deref(), Some("a@$4"));
        assert_eq!(mapped("RULE:^CN=(.*)$/$12/", "CN=a").as_deref(), Some("a2"));
        assert_eq!(mapped(r"RULE:^CN=(.*)$/\$1\/x/", "CN=a").as_deref(), Some("$1/x"));
    }

    #[test]
    fn malformed_rules_are_named_in_the_error() {
        for (text, message) in [
            ("RULE:a", "invalid rule `RULE:a`: expected DEFAULT or RULE:pattern/replacement/"),
            ("default", "invalid rule `default`: expected DEFAULT or RULE:pattern/replacement/"),
            ("RULE:a/b/X", "invalid rule `RULE:a/b/X`, unmatched substring: `X`"),
        ] {
            let error = MappingRules::parse(text).expect_err(text).to_string();
            assert_eq!(error, format!("ssl.principal.mapping.rules: {message}"));
        }
        assert!(MappingRules::parse("RULE:(/b/").is_err());
    }
}
