//! The `generate` source: produces numbered test events of every log level at a fixed rate.

use std::time::Duration;

use keld_pipes::{Event, Item, Kind, Options, Setting, SettingType};
use keld_transport::timer;
use serde_json::{Value, json};

use crate::connector_traits::{Source, SourceContext, SourceFuture};
use crate::pipe_error::PipeError;
use crate::source_offsets::{PositionScope, Positions};

pub(crate) const SOURCE: Source = Source { kind: &KIND, is_single_node: true, sample, run };

const KIND: Kind = Kind {
    name: "generate",
    about: "Generates numbered test events of every log level, on one node at a time.",
    settings: &[
        Setting {
            name: "rate",
            default: Some("10"),
            form: SettingType::Number(1, 100_000),
            about: "the number of events per second",
        },
        Setting {
            name: "count",
            default: Some("0"),
            form: SettingType::Number(0, u64::MAX),
            about: "the total number of events; 0 means no limit",
        },
    ],
};

/// How many batches of synthetic events the `generate` source writes per second.
const ROUNDS: u64 = 10;

/// The log levels of generated events, repeated in this order. Most have a low severity.
const LEVELS: [&str; 10] =
    ["debug", "info", "debug", "trace", "info", "debug", "warn", "debug", "info", "error"];

fn item(number: u64, now_ns: i64) -> Item {
    let level = usize::try_from(number).ok().and_then(|number| LEVELS.get(number % LEVELS.len()));
    let mut event = Event::of_text(format!("event {number}"), now_ns);
    level.copied().unwrap_or_default().clone_into(&mut event.level);
    "generate".clone_into(&mut event.logger);
    event.attrs.insert("number".to_owned(), json!(number));
    event.into_item(now_ns.div_euclid(1_000_000))
}

fn sample(_options: &Options, _body: &[u8], now_ns: i64) -> Result<Vec<Item>, PipeError> {
    Ok((0..LEVELS.len() as u64).map(|number| item(number, now_ns)).collect())
}

fn run(ctx: SourceContext) -> SourceFuture {
    Box::pin(async move {
        let clock = &*ctx.worker.env.clock;
        let (rate, count) = (ctx.options.number("rate"), ctx.options.number("count"));
        let (mut positions, known) = Positions::begin(&ctx, PositionScope::Cluster).await?;
        ctx.report.opened();
        let mut made = known.get("made").and_then(Value::as_u64).unwrap_or_default();
        loop {
            let most = if count == 0 { u64::MAX } else { count - made.min(count) };
            if most == 0 {
                std::future::pending::<()>().await;
            }
            let next = made + rate.div_ceil(ROUNDS).min(most);
            let now_ns = ctx.now_ns();
            let items = (made..next).map(|number| item(number, now_ns)).collect();
            let position = ("made".to_owned(), Some(json!(next)));
            positions.write(&ctx, items, vec![position]).await?;
            let pause = Duration::from_millis((next - made) * 1000 / rate.max(1));
            made = next;
            timer::sleep(clock, pause).await;
        }
    })
}
