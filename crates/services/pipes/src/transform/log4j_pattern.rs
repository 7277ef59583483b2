//! Translates a pattern of Log4j or Logback, such as `%d %-5p [%t] %c - %m%n`, to a regular
//! expression whose groups name the fields.

/// Matches the times that `%d` and its named formats write.
const ANY_TIME: &str =
    r"(?:[0-9][0-9] [A-Za-z]{3} [0-9]{4} |[0-9-]{8,10}[ T])?[0-9][0-9:.,]*(?:Z|[+-][0-9:]{2,5})?";

/// How deep conversions such as `%highlight{...}` may be nested.
const DEPTH_MAX: usize = 8;

/// Conversions that only colour the pattern inside them.
const COLOURS: [&str; 11] = [
    "highlight",
    "style",
    "clr",
    "red",
    "green",
    "yellow",
    "blue",
    "magenta",
    "cyan",
    "white",
    "gray",
];

/// The field, the expression and the names of each conversion that writes one value.
const CONVERSIONS: [(&str, &str, &[&str]); 12] = [
    ("level", "[A-Za-z]+", &["p", "le", "level"]),
    ("logger", r"\S+?", &["c", "lo", "logger"]),
    ("msg", "(?s:.*?)", &["m", "msg", "message"]),
    ("thread", ".*?", &["t", "tn", "thread", "threadName"]),
    ("thread_id", r"[0-9]+", &["T", "tid", "threadId"]),
    ("class", r"\S+?", &["C", "class"]),
    ("method", r"\S+?", &["M", "method"]),
    ("source_file", r"\S+?", &["F", "file"]),
    ("line", r"[0-9?]+", &["L", "line"]),
    ("location", r"\S+?", &["l", "location"]),
    ("pid", r"[0-9]+", &["pid", "processId"]),
    ("elapsed_ms", r"[0-9]+", &["r", "relative"]),
];

/// A translated pattern.
#[derive(Debug, Default)]
pub(super) struct Log4jPattern {
    pub(super) expression: String,
    /// The `strptime` format of the group `ts`, if the pattern spells one out.
    pub(super) time_format: Option<String>,
    /// The zone in `%d{FORMAT}{ZONE}`.
    pub(super) zone: Option<String>,
}

impl Log4jPattern {
    pub(super) fn parse(pattern: &str) -> Result<Self, String> {
        let mut translated = Self { expression: "^".to_owned(), ..Self::default() };
        translated.add(pattern, 0)?;

        // Without `%m` at the end, a stack trace follows the last conversion.
        let ends_with_message = translated.expression.ends_with("(?s:.*?))");
        translated.expression +=
            if ends_with_message { "$" } else { r"(?:\n(?<exception>(?s:.*)))?$" };
        Ok(translated)
    }

    fn add(&mut self, mut rest: &str, depth: usize) -> Result<(), String> {
        while let Some((literal, after)) = rest.split_once('%') {
            self.expression += &regex::escape(literal);
            if let Some(after) = after.strip_prefix('%') {
                self.expression.push('%');
                rest = after;
                continue;
            }

            let named =
                after.trim_start_matches(|it: char| it.is_ascii_digit() || "-.".contains(it));
            let (name, tail) =
                named.split_at(named.bytes().take_while(u8::is_ascii_alphabetic).count());
            rest = tail;
            let is_colour = COLOURS.contains(&name) && depth < DEPTH_MAX;
            let mut arguments = Vec::new();
            while let Some((argument, tail)) = enclosed(rest, ['{', '}']).or_else(|| {
                enclosed(rest, ['(', ')']).filter(|_| is_colour && arguments.is_empty())
            }) {
                arguments.push(argument);
                rest = tail;
            }

            let padding = if named.len() < after.len() { " *" } else { "" };
            self.expression += padding;
            match arguments.first() {
                Some(inner) if is_colour => self.add(inner, depth + 1)?,
                _ => self.add_conversion(name, &arguments)?,
            }
            self.expression += padding;
        }
        self.expression += &regex::escape(rest);
        Ok(())
    }

    fn add_conversion(&mut self, name: &str, arguments: &[&str]) -> Result<(), String> {
        let argument = arguments.first().copied().unwrap_or_default();
        let group = match name {
            "n" | "ex" | "xEx" | "wEx" | "rEx" | "exception" | "throwable" => return Ok(()),
            "d" | "date" => {
                self.zone = arguments.get(1).map(|zone| (*zone).to_owned());
                format!("(?<ts>{})", self.time_expression(argument.trim_matches('"'))?)
            }
            "X" | "mdc" | "MDC" | "x" | "NDC" | "marker" | "kvp" => {
                let key = argument.split(":-").next().filter(|key| !key.is_empty()).unwrap_or(name);
                format!("(?<{}>.*?)", key.replace(|it: char| !it.is_alphanumeric(), "_"))
            }
            _ => {
                let known = CONVERSIONS.iter().find(|(.., names)| names.contains(&name));
                let (field, expression, _) = known.ok_or_else(|| {
                    format!("the conversion %{name} is not supported: use `regex`")
                })?;
                format!("(?<{field}>{expression})")
            }
        };
        self.expression += &group;
        Ok(())
    }

    /// Translates a format of Java's `DateTimeFormatter`.
    fn time_expression(&mut self, java: &str) -> Result<String, String> {
        if !java.contains(char::is_lowercase) {
            return Ok(ANY_TIME.to_owned());
        }

        let mut expression = String::new();
        let mut format = String::new();
        let mut is_quoted = false;
        let letters: Vec<char> = java.chars().collect();
        for run in letters.chunk_by(|one, other| one == other) {
            let text = String::from_iter(run);
            let (directive, matcher) = match run {
                ['\'', ..] => {
                    is_quoted = !is_quoted;
                    continue;
                }
                [letter, ..] if is_quoted || !letter.is_ascii_alphabetic() || *letter == 'T' => {
                    expression += &regex::escape(&text);
                    format += &text.replace('%', "%%");
                    continue;
                }
                ['y' | 'u', _] => ("%y", r"[0-9][0-9]"),
                ['y' | 'u' | 'Y', ..] => ("%Y", r"[0-9]{4}"),
                ['M'] | ['M', _] => ("%m", r"[0-9][0-9]?"),
                ['M', _, _] => ("%b", "[A-Za-z]+"),
                ['M', ..] => ("%B", "[A-Za-z]+"),
                ['E', _, _, _] => ("%A", "[A-Za-z]+"),
                ['E', ..] => ("%a", "[A-Za-z]+"),
                ['d', ..] => ("%d", r"[0-9][0-9]?"),
                ['H', ..] => ("%H", r"[0-9][0-9]?"),
                ['h', ..] => ("%I", r"[0-9][0-9]?"),
                ['m', ..] => ("%M", r"[0-9][0-9]?"),
                ['s', ..] => ("%S", r"[0-9][0-9]?"),
                ['S' | 'n', ..] => ("%f", r"[0-9]+"),
                ['a'] => ("%p", "[APap][Mm]"),
                ['X' | 'x', _, _] => ("%:z", r"(?:Z|[+-][0-9:]+)"),
                ['X' | 'x' | 'Z', ..] => ("%z", r"(?:Z|[+-][0-9]+)"),
                _ => return Err(format!("`{text}` in a date is not supported: use `regex`")),
            };
            expression += matcher;
            format += directive;
        }
        self.time_format = Some(format);
        Ok(expression)
    }
}

/// The text between the brackets at the start of `text`, and the text after them.
fn enclosed(text: &str, [open, close]: [char; 2]) -> Option<(&str, &str)> {
    let text = text.strip_prefix(open)?;
    let mut depth = 1;
    text.split_once(|letter| {
        depth += i32::from(letter == open) - i32::from(letter == close);
        depth == 0
    })
}
