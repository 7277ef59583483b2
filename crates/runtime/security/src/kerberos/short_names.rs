//! Maps a Kerberos principal to a user name (`sasl.kerberos.principal.to.local.rules`), with the
//! same results as Kafka.
//!
//! ```text
//! DEFAULT                                  the first component, if the realm is the default realm
//! RULE:[2:$1@$0](.*@CORP)s/@.*//g/L        components, format, filter, substitution, case
//! ```
//!
//! In the format, `$0` is the realm and `$1` and `$2` are the components. The first rule that
//! applies decides.

use regex::{Captures, Regex};

/// The parsed `sasl.kerberos.principal.to.local.rules`.
#[derive(Clone, Debug)]
pub struct ShortNameRules {
    default_realm: String,
    /// Each rule with its source text. `None` is `DEFAULT`.
    rules: Vec<(String, Option<Rule>)>,
}

#[derive(Clone, Debug)]
struct Rule {
    components: usize,
    format: String,
    filter: Option<Regex>,
    substitution: Option<Substitution>,
    change_case: fn(&str) -> String,
}

#[derive(Clone, Debug)]
struct Substitution {
    pattern: Regex,
    replacement: String,
    is_global: bool,
}

/// A malformed rule in `sasl.kerberos.principal.to.local.rules`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("sasl.kerberos.principal.to.local.rules: invalid rule `{rule}`: {reason}")]
pub struct InvalidShortNameRule {
    rule: String,
    reason: String,
}

/// The reason why a Kerberos principal cannot be mapped to a user name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ShortNameError {
    /// The principal has more than two components or more than one realm.
    #[error("principal {0} is not of the form name@REALM or name/host@REALM")]
    Malformed(String),
    /// No rule applies to the principal.
    #[error(
        "no rule of sasl.kerberos.principal.to.local.rules applies to {principal}; the default \
         realm is `{default_realm}`"
    )]
    NoRule {
        /// The client's principal.
        principal: String,
        /// The default Kerberos realm, which is the only realm that the `DEFAULT` mapping rule
        /// matches.
        default_realm: String,
    },
    /// The user name that a Kerberos mapping rule produced still contains `/` or `@`.
    #[error("rule `{rule}` gives the user name {name}, which must not contain / or @")]
    NotSimple {
        /// The text of the Kerberos mapping rule that produced the invalid user name.
        rule: String,
        /// The user name that the mapping rule produced.
        name: String,
    },
    /// This Kerberos mapping rule has a `$n` reference that matches no principal component or regex
    /// group.
    #[error("rule `{0}` has a $ that refers to no component or group")]
    BadReference(String),
}

impl ShortNameRules {
    /// Parses the rules. `DEFAULT` applies to principals of `default_realm`.
    pub fn parse(rules: &[String], default_realm: &str) -> Result<Self, InvalidShortNameRule> {
        let parse = |text: &String| {
            let rule = (text != "DEFAULT").then(|| Rule::parse(text)).transpose();
            let rule =
                rule.map_err(|reason| InvalidShortNameRule { rule: text.clone(), reason })?;
            Ok((text.clone(), rule))
        };
        let rules = rules.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self { default_realm: default_realm.to_owned(), rules })
    }

    /// Returns the user name of `principal`.
    pub fn apply(&self, principal: &str) -> Result<String, ShortNameError> {
        let Some((name, realm)) = principal.split_once('@') else {
            return Ok(principal.to_owned());
        };
        let parts: Vec<&str> = [realm].into_iter().chain(name.split('/')).collect();
        let (&[_, first] | &[_, first, _], false) = (&*parts, realm.contains(['/', '@'])) else {
            return Err(ShortNameError::Malformed(principal.to_owned()));
        };
        for (text, rule) in &self.rules {
            let rule = match rule {
                None if realm == self.default_realm => return Ok(first.to_owned()),
                Some(rule) if rule.components == parts.len() - 1 => rule,
                _ => continue,
            };
            let bad_reference = || ShortNameError::BadReference(text.clone());
            let mut name = formatted(&rule.format, &parts).ok_or_else(bad_reference)?;
            if rule.filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
                continue;
            }
            if let Some(substitution) = &rule.substitution {
                name = substitution.apply(&name).ok_or_else(bad_reference)?;
            }
            if name.contains(['/', '@']) {
                return Err(ShortNameError::NotSimple { rule: text.clone(), name });
            }
            return Ok((rule.change_case)(&name));
        }
        let default_realm = self.default_realm.clone();
        Err(ShortNameError::NoRule { principal: principal.to_owned(), default_realm })
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Self, String> {
        let head = text.strip_prefix("RULE:[").and_then(|rest| {
            let (count, rest) = rest.split_once(':')?;
            let count = count.parse().ok().filter(|_| !count.starts_with('+'))?;
            Some((count, rest.split_once(']')?))
        });
        let Some((components, (format, mut rest))) = head else {
            return Err(
                "expected DEFAULT or RULE:[n:format](regex)s/pattern/replacement/".to_owned()
            );
        };
        let compile = |pattern: &str| {
            Regex::new(pattern).map_err(|error| {
                let cause = error.to_string();
                let cause = cause.lines().last().unwrap_or_default().trim_start_matches("error: ");
                format!("invalid regular expression: {cause}")
            })
        };
        let (mut filter, mut substitution) = (None, None);
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|it| it.split_once(')')) {
            (filter, rest) = (Some(compile(&format!("^(?:{pattern})$"))?), after);
        }
        let pattern = rest.strip_prefix("s/").and_then(|it| it.split_once('/'));
        if let Some((pattern, after)) = pattern
            && let Some((replacement, after)) = after.split_once('/')
        {
            substitution = Some(Substitution {
                pattern: compile(pattern)?,
                replacement: replacement.to_owned(),
                is_global: after.starts_with('g'),
            });
            rest = after.strip_prefix('g').unwrap_or(after);
        }
        let change_case: fn(&str) -> String = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(format!("unexpected `{rest}`")),
        };
        Ok(Self { components, format: format.to_owned(), filter, substitution, change_case })
    }
}

impl Substitution {
    /// Applies the rule's `s/pattern/replacement/` substitution to `name` with Java's semantics.
    /// Unlike `Regex::replace_all`, Java also replaces an empty match directly after another match.
    /// Returns `None` if the replacement refers to a group that does not exist.
    fn apply(&self, name: &str) -> Option<String> {
        let (mut result, mut copied, mut from) = (String::new(), 0, 0);
        while let Some(groups) = self.pattern.captures_at(name, from) {
            let found = groups.get(0)?;
            result.push_str(name.get(copied..found.start())?);
            result.push_str(&expanded(&self.replacement, &groups)?);
            (copied, from) = (found.end(), found.end());
            if found.is_empty() {
                from += name.get(from..)?.chars().next().map_or(1, char::len_utf8);
            }
            if !self.is_global || from > name.len() {
                break;
            }
        }
        Some(result + name.get(copied..)?)
    }
}

/// Replaces each `$n` of `format` with `parts[n]`. Returns `None` if there is no such part.
fn formatted(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut result = pieces.next()?.to_owned();
    for piece in pieces {
        let (number, rest) = piece.split_at_checked(leading_digits(piece))?;
        result.push_str(parts.get(number.parse::<usize>().ok()?)?);
        result.push_str(rest);
    }
    Some(result)
}

/// Expands `$n`, `${name}` and backslash escapes in a Java replacement string. A group number is
/// the longest run of digits that names a group. Returns `None` if there is no such group.
fn expanded(replacement: &str, groups: &Captures<'_>) -> Option<String> {
    let (mut result, mut letters) = (String::new(), replacement.chars());
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        match letter {
            '\\' => result.push(letters.next()?),
            '$' if rest.starts_with('{') => {
                let (name, after) = rest.get(1..)?.split_once('}')?;
                result.push_str(groups.name(name)?.as_str());
                letters = after.chars();
            }
            '$' => {
                let (group, after) = (1..=leading_digits(rest)).rev().find_map(|length| {
                    let (number, after) = rest.split_at_checked(length)?;
                    Some((number.parse().ok().filter(|group| *group < groups.len())?, after))
                })?;
                result.push_str(groups.get(group).map_or("", |found| found.as_str()));
                letters = after.chars();
            }
            other => result.push(other),
        }
    }
    Some(result)
}

fn leading_digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(rules: &str) -> Result<ShortNameRules, InvalidShortNameRule> {
        ShortNameRules::parse(&rules.split(',').map(str::to_owned).collect::<Vec<_>>(), "HOME")
    }

    #[test]
    fn the_first_rule_that_applies_names_the_user() {
        for (rules, principal, user) in [
            ("DEFAULT", "anna@HOME", "anna"),
            ("DEFAULT", "kafka/host@HOME", "kafka"),
            ("RULE:[1:x]", "anna", "anna"),
            ("RULE:[1:$1@$0](.*@CORP)s/@.*//,DEFAULT", "bob@CORP", "bob"),
            ("RULE:[1:$1@$0](.*@CORP)s/.*/x/,DEFAULT", "bob@HOME", "bob"),
            ("RULE:[1:one],RULE:[2:$2-$1]", "web/host@CORP", "host-web"),
            ("RULE:[1:$1](an)s/a/b/,DEFAULT", "anna@HOME", "anna"),
            ("RULE:[1:$1]/L", "Anna@CORP", "anna"),
            ("RULE:[1:$1]U", "Anna@CORP", "ANNA"),
            ("RULE:[1:$1]s/a/o/", "anna@CORP", "onna"),
            ("RULE:[1:$1]s/a/o/g/U", "anna@CORP", "ONNO"),
            ("RULE:[1:$1]s/.*/x/g", "anna@CORP", "xx"),
            (r"RULE:[1:$1]s/svc\.(.*)/$12\$/", "svc.etl@CORP", "etl2$"),
            ("RULE:[1:$1]s/(?<first>.).*/${first}/", "émile@CORP", "é"),
        ] {
            let found = parsed(rules).expect(rules).apply(principal);
            assert_eq!(found.as_deref(), Ok(user), "{rules} {principal}");
        }
    }

    #[test]
    fn a_principal_without_a_simple_name_is_rejected() {
        for (rules, principal, message) in [
            ("DEFAULT", "anna@CORP", "no rule of"),
            ("DEFAULT", "a/b/c@HOME", "is not of the form"),
            ("DEFAULT", r"anna\@CORP@HOME", "is not of the form"),
            ("RULE:[1:$1@$0],DEFAULT", "anna@HOME", "must not contain"),
            ("RULE:[1:$2],DEFAULT", "anna@HOME", "refers to no component"),
            ("RULE:[1:$1]s/a/$1/", "anna@HOME", "refers to no component"),
        ] {
            let error = parsed(rules).expect(rules).apply(principal).expect_err(rules).to_string();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn malformed_rules_are_named() {
        for rule in [
            "default",
            "DEFAULT/L",
            "RULE:[:$1]",
            "RULE:[1:$1",
            "RULE:[1:$1]/l",
            "RULE:[1:$1]/LU",
            "RULE:[1:$1]((a|b).*)",
            "RULE:[1:$1]s/a/b",
            "RULE:[1:$1]s/(?=a)/b/",
        ] {
            let error = parsed(rule).expect_err(rule).to_string();
            assert!(error.contains(&format!("invalid rule `{rule}`: ")), "{error}");
        }
    }
}
