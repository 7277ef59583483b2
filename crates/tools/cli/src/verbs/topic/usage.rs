//! `keld topic usage`: disk usage and growth rates per topic.

use clap::Args;
use indicatif::{HumanBytes, HumanCount};
use keld_env::Env;
use keld_ops::failure::Outcome;
use keld_ops::topics::usage::{SAMPLE_SECONDS, UsageReport, UsageRequest, measure};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};
use serde_json::{Value, json};

use crate::verbs::watch::Watch;
use crate::verbs::{Connect, Shown};

#[derive(Debug, Args)]
pub(in crate::verbs) struct Usage {
    /// Topic names (default: all).
    names: Vec<String>,
    /// Include internal topics.
    #[arg(short, long)]
    all: bool,
    /// Sampling time for the rates, in seconds. 0 omits them.
    #[arg(long, value_name = "SECONDS", default_value_t = SAMPLE_SECONDS)]
    over: u32,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    watch: Watch,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, usage: Usage) -> Outcome {
    let admin = usage.connect.admin(env)?;
    let names = keld_ops::topics::names(&usage.names)?;
    let request = UsageRequest { names, include_internal: usage.all, sample_seconds: usage.over };
    let mut watching = usage.watch.start(console, env)?;
    loop {
        let report = measure(&admin, &request).await;
        let printed = report.map(|report| print(console, usage.shown.form(), &report));
        if let Some(outcome) = watching.end(console, printed).await {
            return outcome;
        }
    }
}

fn print(console: &mut Terminal, form: Form, report: &UsageReport) {
    report.warnings.iter().for_each(|warning| console.error(warning));
    if form == Form::Json {
        return console.report(&report.topics);
    }
    let count = |number: u64| HumanCount(number).to_string();
    let bytes = |number: u64| HumanBytes(number).to_string();
    let mut rows =
        Rows::new(&["topic", "partitions", "records", "records_per_s", "bytes", "bytes_per_s"]);
    for topic in &report.topics {
        rows.push(vec![
            json!(topic.topic),
            json!(topic.partitions),
            signed(Some(topic.records), count),
            signed(topic.records_per_s, count),
            signed(topic.bytes, bytes),
            signed(topic.bytes_per_s, bytes),
        ]);
    }
    rows.print(console, form);
}

fn signed(number: Option<i64>, format: fn(u64) -> String) -> Value {
    let sign = if number.is_some_and(i64::is_negative) { "-" } else { "" };
    json!(number.map(|number| format!("{sign}{}", format(number.unsigned_abs()))))
}
