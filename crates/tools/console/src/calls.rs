//! The console API's endpoints. Each runs a `keld` command and returns its `-o json` output.
//!
//! User input only ever becomes an option's value or a positional argument after `--`, so it cannot
//! inject options.

use serde_json::{Map, Value};

/// An API endpoint and the `keld` command behind it.
#[derive(Debug)]
pub(crate) struct Call {
    /// The path below `api/`.
    pub(crate) at: &'static str,
    /// Whether it changes state and therefore requires POST.
    pub(crate) is_change: bool,
    verb: &'static [&'static str],
    takes: &'static [Parameter],
    /// The parameter that is passed to the command as standard input.
    pub(crate) input: Option<&'static str>,
    /// Whether the command connects to the cluster.
    pub(crate) is_of_cluster: bool,
}

/// A parameter of an endpoint.
#[derive(Debug)]
struct Parameter {
    name: &'static str,
    form: Form,
}

#[derive(Debug)]
enum Form {
    /// Positional arguments.
    Words,
    /// A constant positional argument.
    Always,
    /// An option with a value, repeated for each value.
    Option(&'static str),
    /// A boolean flag.
    Switch(&'static str),
}

const fn words(name: &'static str) -> Parameter {
    Parameter { name, form: Form::Words }
}

const fn always(word: &'static str) -> Parameter {
    Parameter { name: word, form: Form::Always }
}

const fn option(name: &'static str, option: &'static str) -> Parameter {
    Parameter { name, form: Form::Option(option) }
}

const fn switch(name: &'static str, option: &'static str) -> Parameter {
    Parameter { name, form: Form::Switch(option) }
}

type Verb = &'static [&'static str];

const fn look(at: &'static str, verb: Verb, takes: &'static [Parameter]) -> Call {
    Call { at, is_change: false, verb, takes, input: None, is_of_cluster: true }
}

const fn change(at: &'static str, verb: Verb, takes: &'static [Parameter]) -> Call {
    Call { at, is_change: true, verb, takes, input: None, is_of_cluster: true }
}

const fn with_schema(at: &'static str, verb: Verb) -> Call {
    // The schema comes from standard input, so a request cannot name a local file.
    const TAKES: &[Parameter] = &[words("subject"), always("-"), option("format", "--format")];
    Call { at, is_change: true, verb, takes: TAKES, input: Some("schema"), is_of_cluster: true }
}

const OPERATIONS: &[Parameter] = &[
    words("principal"),
    words("operations"),
    option("topic", "--topic"),
    option("group", "--group"),
    option("transactional_id", "--transactional-id"),
    switch("cluster", "--cluster"),
];

const OF_LINK: &[Parameter] = &[words("link"), words("topic"), switch("dry_run", "--dry-run")];

/// The endpoints that start and cancel a background rebalance.
pub(crate) const MOVES_START: &str = "moves/start";
pub(crate) const MOVES_STOP: &str = "moves/stop";

pub(crate) const CALLS: [Call; 61] = [
    look("health", &["cluster", "health"], &[]),
    look("brokers", &["cluster", "info"], &[]),
    look("quorum", &["cluster", "quorum"], &[]),
    look("features", &["cluster", "features"], &[]),
    look("disks", &["cluster", "dirs"], &[]),
    look("slow", &["cluster", "slow"], &[]),
    look("moves", &["cluster", "moves"], &[]),
    look("plan", &["cluster", "rebalance"], &[option("throttle", "--throttle")]),
    look("topics", &["topic", "list"], &[switch("all", "--all")]),
    look(
        "usage",
        &["topic", "usage"],
        &[words("topic"), switch("all", "--all"), option("over", "--over")],
    ),
    look("partitions", &["topic", "describe"], &[words("topic")]),
    look("readers", &["topic", "readers"], &[words("topic")]),
    look("settings", &["config", "get"], &[words("resource"), switch("all", "--all")]),
    Call {
        is_of_cluster: false,
        ..look("settings/meaning", &["config", "explain"], &[words("name")])
    },
    look(
        "groups",
        &["group", "list"],
        &[words("group"), switch("lag", "--lag"), option("watch", "--watch")],
    ),
    look("group", &["group", "describe"], &[words("group"), option("watch", "--watch")]),
    look("reasons", &["group", "explain"], &[words("group"), option("watch", "--watch")]),
    look("why", &["why"], &[words("name"), option("is", "--is"), option("watch", "--watch")]),
    look("members", &["group", "members"], &[words("group")]),
    look("letters", &["group", "letters"], &[]),
    look("pipes", &["pipe", "list"], &[]),
    look("pipe", &["pipe", "explain"], &[words("pipe")]),
    look("transactions", &["transaction", "list"], &[option("state", "--state")]),
    look("subjects", &["schema", "list"], &[]),
    look("versions", &["schema", "versions"], &[words("subject")]),
    look("differences", &["schema", "diff"], &[words("subject"), words("from"), words("to")]),
    look("level", &["schema", "config"], &[option("subject", "--subject")]),
    look("rights", &["acl", "list"], &[]),
    look("roles", &["role", "list"], &[]),
    look("openings", &["secure"], &[]),
    look("links", &["link", "list"], &[]),
    look("link", &["link", "describe"], &[words("link")]),
    change(
        "topics/create",
        &["topic", "create"],
        &[
            words("topic"),
            option("partitions", "--partitions"),
            option("replicas", "--replicas"),
            option("config", "--config"),
        ],
    ),
    change(
        "topics/grow",
        &["topic", "grow"],
        &[words("topic"), option("partitions", "--partitions")],
    ),
    change("topics/delete", &["topic", "delete"], &[words("topic")]),
    change(
        "topics/trim",
        &["topic", "trim"],
        &[words("topic"), option("to", "--to"), switch("execute", "--execute")],
    ),
    change("settings/set", &["config", "set"], &[words("resource"), words("settings")]),
    change("settings/unset", &["config", "unset"], &[words("resource"), words("names")]),
    change(
        "groups/reset",
        &["group", "reset"],
        &[
            words("group"),
            option("topic", "--topic"),
            option("partition", "--partition"),
            option("to", "--to"),
            switch("execute", "--execute"),
        ],
    ),
    change("groups/redrive", &["group", "redrive", "--to-source"], &[words("group")]),
    // With `--named` the argument is a pipe name, so no local file is read.
    change(
        "pipes/create",
        &["pipe", "create", "--named"],
        &[words("pipe"), option("config", "--config"), switch("replace", "--replace")],
    ),
    change("pipes/pause", &["pipe", "pause"], &[words("pipe")]),
    change("pipes/resume", &["pipe", "resume"], &[words("pipe")]),
    change("pipes/delete", &["pipe", "delete"], &[words("pipe")]),
    change(
        MOVES_START,
        &["cluster", "rebalance", "--execute"],
        &[option("throttle", "--throttle")],
    ),
    change(MOVES_STOP, &["cluster", "moves", "--cancel"], &[]),
    change("groups/delete", &["group", "delete"], &[words("group")]),
    with_schema("schemas/check", &["schema", "check"]),
    with_schema("schemas/register", &["schema", "register"]),
    change("schemas/delete", &["schema", "delete"], &[words("subject"), words("version")]),
    change(
        "schemas/level",
        &["schema", "config"],
        &[words("level"), option("subject", "--subject")],
    ),
    change("rights/allow", &["acl", "add"], OPERATIONS),
    change("rights/deny", &["acl", "add", "--deny"], OPERATIONS),
    change("rights/remove", &["acl", "remove"], OPERATIONS),
    change("roles/give", &["role", "give"], &[words("role"), words("members")]),
    change("roles/take", &["role", "take"], &[words("role"), words("members")]),
    change("roles/delete", &["role", "delete"], &[words("role")]),
    change("links/pause", &["link", "pause"], OF_LINK),
    change("links/resume", &["link", "resume"], OF_LINK),
    change("links/promote", &["link", "promote"], OF_LINK),
    change("links/failover", &["link", "failover"], OF_LINK),
];

/// Looks up the endpoint at a path.
pub(crate) fn find(at: &str, is_change: bool) -> Option<&'static Call> {
    CALLS.iter().find(|call| call.at == at && call.is_change == is_change)
}

/// A command line, in the forms to execute and to display.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Command {
    /// The subcommand and its options.
    options: Vec<String>,
    /// Positional arguments.
    words: Vec<String>,
    /// The shell command shown to the user.
    pub(crate) shown: String,
}

impl Command {
    /// All arguments, with the connection options in `common`.
    pub(crate) fn line(&self, common: &[String]) -> Vec<String> {
        let end = "--".to_owned();
        self.options.iter().chain(common).chain([&end]).chain(&self.words).cloned().collect()
    }
}

impl Call {
    /// Whether the call has a parameter of this name.
    pub(crate) fn takes(&self, name: &str) -> bool {
        self.takes.iter().any(|taken| taken.name == name)
    }

    /// Builds the command from request parameters. `bootstrap` is the address to display after
    /// `-b`.
    pub(crate) fn command(
        &self,
        params: &Map<String, Value>,
        bootstrap: Option<&str>,
    ) -> Result<Command, String> {
        let taken = self.takes.iter().filter(|taken| !matches!(taken.form, Form::Always));
        let names: Vec<&str> = taken.map(|taken| taken.name).chain(self.input).collect();
        takes_all(self.at, &names, params)?;
        let mut options: Vec<String> = self.verb.iter().map(|word| (*word).to_owned()).collect();
        let (mut words, mut shown) = (Vec::new(), Vec::new());
        for Parameter { name, form } in self.takes {
            let values = texts(name, params.get(*name))?;
            match form {
                Form::Always => words.push((*name).to_owned()),
                Form::Words => words.extend(values),
                Form::Option(option) => {
                    for value in values {
                        shown.push(format!("{option}={}", quoted(&value)));
                        options.push(format!("{option}={value}"));
                    }
                }
                Form::Switch(option) => match values.first().map(String::as_str) {
                    Some("true") => {
                        shown.push((*option).to_owned());
                        options.push((*option).to_owned());
                    }
                    None | Some("false" | "") => {}
                    Some(_) => return Err(format!("`{name}` is true or false")),
                },
            }
        }
        let bootstrap = bootstrap.filter(|_| self.is_of_cluster);
        shown.extend(bootstrap.map(|bootstrap| format!("-b {}", quoted(bootstrap))));
        if words.iter().any(|word| word.starts_with('-') && word != "-") {
            shown.push("--".to_owned());
        }
        let line = ["keld"].iter().chain(self.verb).map(|word| (*word).to_owned());
        // Positional arguments are shown first, unless one looks like an option.
        let (before, after): (Vec<String>, Vec<String>) =
            match shown.last().is_some_and(|it| it == "--") {
                true => (shown, words.iter().map(|word| quoted(word)).collect()),
                false => (words.iter().map(|word| quoted(word)).collect(), shown),
            };
        let shown = line.chain(before).chain(after).collect::<Vec<_>>().join(" ");
        Ok(Command { options, words, shown })
    }
}

/// Fails if `params` has a parameter that is not in `names`.
pub(crate) fn takes_all(
    at: &str,
    names: &[&str],
    params: &Map<String, Value>,
) -> Result<(), String> {
    match params.keys().find(|name| !names.contains(&name.as_str())) {
        Some(name) => Err(format!("{at} takes no `{name}`, but {}", names.join(", "))),
        None => Ok(()),
    }
}

/// Reads a parameter as a list of strings. A scalar is a list of one.
fn texts(name: &str, value: Option<&Value>) -> Result<Vec<String>, String> {
    let text = |value: &Value| match value {
        Value::String(text) if text.contains('\0') => {
            Err(format!("`{name}` holds a null character"))
        }
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(format!("`{name}` is a text, or a list of texts")),
    };
    match value {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(Value::Array(values)) => values.iter().map(text).collect(),
        Some(value) => Ok(vec![text(value)?]),
    }
}

/// Quotes a word for a POSIX shell.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:=,@%+".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn command(at: &str, is_change: bool, params: Value) -> Result<Command, String> {
        let Value::Object(params) = params else { panic!("an object") };
        find(at, is_change).expect("a call").command(&params, None)
    }

    #[test]
    fn what_people_send_is_never_an_option() {
        let group = "-X ssl.keystore.location=/etc/passwd";
        let found =
            command("group", false, json!({ "group": group, "watch": "0" })).expect("valid");
        let line = found.line(&["--output=json".to_owned()]);
        assert_eq!(line, ["group", "describe", "--watch=0", "--output=json", "--", group]);
        assert_eq!(
            found.shown,
            "keld group describe --watch=0 -- '-X ssl.keystore.location=/etc/passwd'"
        );
        let params = json!({ "group": "a", "to": "--execute", "topic": ["t", "--help"] });
        let found = command("groups/reset", true, params).expect("valid");
        let options =
            ["group", "reset", "--topic=t", "--topic=--help", "--to=--execute", "--", "a"];
        assert_eq!(found.line(&[]), options);
    }

    #[test]
    fn commands_can_be_typed_as_they_are_shown() {
        for (params, shown) in [
            (json!({ "topic": "orders" }), "keld topic describe orders"),
            (json!({ "topic": ["a", "b c"] }), "keld topic describe a 'b c'"),
            (json!({ "topic": "it's" }), r"keld topic describe 'it'\''s'"),
        ] {
            assert_eq!(command("partitions", false, params).expect("valid").shown, shown);
        }
        let Value::Object(params) = json!({ "topic": "t" }) else { panic!("an object") };
        let call = find("partitions", false).expect("a call");
        let found = call.command(&params, Some("kafka:9093")).expect("valid");
        assert_eq!(found.shown, "keld topic describe t -b kafka:9093");
    }

    #[test]
    fn what_a_call_does_not_take_is_refused() {
        for (params, reason) in [
            (json!({ "topics": "a" }), "partitions takes no `topics`, but topic"),
            (json!({ "topic": { "a": 1 } }), "`topic` is a text, or a list of texts"),
            (json!({ "topic": "a\0" }), "`topic` holds a null character"),
        ] {
            assert_eq!(command("partitions", false, params), Err(reason.to_owned()));
        }
        assert!(command("topics", false, json!({ "all": "yes" })).is_err());
        let file = json!({ "subject": "a", "-": "/etc/passwd" });
        assert!(command("schemas/register", true, file).is_err());
        let found = command("schemas/register", true, json!({ "subject": "a", "schema": "{}" }));
        assert_eq!(found.expect("valid").line(&[]), ["schema", "register", "--", "a", "-"]);
    }
}
