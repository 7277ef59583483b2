//! `keld pipe test`: shows each transform's output for sample input.

use std::collections::BTreeMap;
use std::io::Read as _;

use clap::Args;
use keld_client::{Client, ClientConfig};
use keld_env::Env;
use keld_pipes::{Classes, Item, LookupTables, Pipe, PipeDirection};
use serde_json::{Value, json};

use super::super::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::files;
use keld_ops::pipes::Pipes;
use keld_terminal::console::Terminal;
use keld_terminal::output::Form;

/// Maximum bytes read from standard input.
const SAMPLE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  echo '{\"level\":\"error\",\"msg\":\"no stock\"}' | keld pipe test shop.properties"
)]
pub(in crate::verbs) struct Trial {
    /// Pipe properties file.
    file: String,
    /// Sample input file (default: standard input).
    #[arg(value_name = "SAMPLE")]
    sample: Option<String>,
    /// Pipe setting that overrides the file (repeatable).
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// File with criticality classes to use instead of the built-in ones.
    #[arg(long, value_name = "FILE")]
    classes: Option<String>,
    /// Lookup data for `enrich` to use instead of the cluster's topic: one tab-separated key and
    /// value per line (repeatable).
    #[arg(long, value_name = "TOPIC=FILE")]
    records: Vec<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

/// Loads the lookup data and schema that the pipe's transforms need.
async fn latest(env: &Env, trial: &Trial, pipe: &Pipe) -> Result<LookupTables, Failure> {
    if trial.records.is_empty() && pipe.lookup_topics().next().is_some() {
        let admin = trial.connect.admin(env)?;
        let latest = Pipes::open(env, admin.client().clone()).latest(pipe).await;
        let hint = "--records TOPIC=FILE gives records where there is no cluster";
        return latest.map_err(|reason| Failure::failed(reason).with_hint(hint));
    }
    let mut latest = pipe.latest();
    if pipe.subject().is_some() {
        let mut converting = pipe.clone();
        converting.steps.retain(|step| step.subject().is_some());
        let admin = trial.connect.admin(env)?;
        let found = Pipes::open(env, admin.client().clone()).latest(&converting).await;
        latest.schema = found.map_err(Failure::failed)?.schema;
    }
    for given in &trial.records {
        let wrong = || Failure::usage(format!("--records {given}: write TOPIC=FILE"));
        let (topic, file) = given.split_once('=').ok_or_else(wrong)?;
        if !pipe.lookup_topics().any(|known| known == topic) {
            return Err(Failure::usage(format!("--records {given}: no step looks into {topic}")));
        }
        let failed = |reason: String| Failure::failed(format!("{file}: {reason}"));
        let text = files::text(file)?;
        for line in text.split(['\r', '\n']).filter(|line| !line.trim().is_empty()) {
            let (key, value) = line
                .split_once('\t')
                .ok_or_else(|| failed(format!("there is no tab between key and value: {line}")))?;
            latest.put(topic, Some(key.as_bytes()), Some(value.as_bytes())).map_err(failed)?;
        }
    }
    Ok(latest)
}

pub(super) async fn run(console: &mut Terminal, env: &Env, trial: Trial) -> Outcome {
    // This client never connects.
    let pipes = Pipes::open(env, Client::lazy(env.clone(), ClientConfig::new(Vec::new())));
    let classes = match &trial.classes {
        None => Classes::default(),
        Some(file) => Classes::parse(files::properties(Some(file))?.as_map())
            .map_err(|reason| Failure::failed(format!("{file}: {reason}")))?,
    };
    let pipe = super::read(&pipes, &trial.file, &trial.settings, &classes)?;
    let latest = latest(env, &trial, &pipe).await?;
    let mut sample = Vec::new();
    match &trial.sample {
        Some(file) => {
            sample = std::fs::read(file)
                .map_err(|error| Failure::failed(format!("cannot read {file}: {error}")))?;
        }
        None => {
            let input = console.take_input().ok_or(Failure::Silent)?;
            input.take(SAMPLE_BYTES_MAX).read_to_end(&mut sample)?;
        }
    }
    let now_ns = env.clock.wall_ms().saturating_mul(1_000_000);
    let items = pipes.sample(&pipe, &sample, now_ns);
    let items = items.map_err(|reason| Failure::failed(format!("the sample: {reason}")))?;
    if items.is_empty() {
        return Err(Failure::failed("there is nothing in the sample"));
    }
    let mut all = Vec::new();
    for item in items {
        let told = follow(&pipe, &classes, &latest, item);
        match trial.shown.form() {
            Form::Table => told.lines().iter().for_each(|line| console.line(line)),
            Form::Json => all.push(told.json()),
        }
    }
    if trial.shown.form() == Form::Json {
        console.json(Value::from(all));
    }
    Ok(())
}

/// The trace of one item through the pipe.
struct Told {
    /// The input, followed by each transform and its output.
    steps: Vec<(String, String)>,
    end: BTreeMap<&'static str, String>,
}

fn follow(pipe: &Pipe, classes: &Classes, latest: &LookupTables, mut item: Item) -> Told {
    let mut steps = vec![(String::new(), item.text().into_owned())];
    let mut end = BTreeMap::new();
    for step in &pipe.steps {
        let result = step.apply(&mut item, latest);
        let text = match &result {
            Ok(true) => match (step.subject().and(latest.schema.as_ref()), item.bytes()) {
                (Some(schema), Some(bytes)) => {
                    format!("{} bytes by schema {}", bytes.len(), schema.id)
                }
                _ => item.text().into_owned(),
            },
            Ok(false) => "goes no further".to_owned(),
            Err(reason) => format!("goes to {}: {reason}", pipe.errors),
        };
        steps.push((step.text.clone(), text));
        if result != Ok(true) {
            return Told { steps, end };
        }
    }
    match &pipe.way {
        PipeDirection::In { .. } => {
            let class = pipe.class_of(classes, &item);
            end.insert("topic", pipe.topic_of(class, &item).0);
            end.insert("class", class.name.clone());
        }
        PipeDirection::Out { kind, .. } => {
            end.insert("sink", kind.name.to_owned());
        }
    }
    if let Some(key) = &item.key {
        end.insert("key", String::from_utf8_lossy(key).into_owned());
    }
    Told { steps, end }
}

impl Told {
    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut last = "";
        for (step, text) in &self.steps {
            if !step.is_empty() {
                lines.push(format!("  {step}"));
            }
            if text != last {
                lines.push(text.clone());
            }
            last = text;
        }
        let end = self.end.iter().map(|(name, value)| format!("{name} {value}"));
        if !self.end.is_empty() {
            lines.push(format!("  -> {}", end.collect::<Vec<_>>().join(", ")));
        }
        lines.push(String::new());
        lines
    }

    fn json(&self) -> Value {
        let value = |text: &str| serde_json::from_str(text).unwrap_or_else(|_| json!(text));
        let steps =
            self.steps.iter().map(|(step, text)| json!({ "step": step, "value": value(text) }));
        let mut told = json!({ "steps": steps.collect::<Vec<_>>() });
        for (name, text) in &self.end {
            told[*name] = json!(text);
        }
        told
    }
}
