//! Benchmarks change data capture (CDC): the PostgreSQL and MySQL sources beside Debezium, and a
//! PostgreSQL copy under `pgbench`.

mod mysql;
mod pgbench;
mod postgres;
mod sources;

use self::mysql::MySql;
use self::postgres::Postgres;
use self::sources::{Phase, SourceDatabase};
use crate::external_programs::Tools;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::system_under_test::Subject;

pub(crate) const SCENARIO: Scenario = Scenario { id: "cdc", title: "Change data capture", cases };

const DEBEZIUM: [Comparison; 1] =
    [Comparison { ours: Subject::KeldFsync, theirs: Subject::Debezium }];

/// A copy keeps up if it is never further behind than this, in seconds.
const LAG_MAX_S: f64 = 2.0;

type StartDatabase = fn(&Tools) -> anyhow::Result<Box<dyn SourceDatabase>>;

fn cases(plan: Plan) -> Vec<Case> {
    let rows = plan.amount(400_000);
    let source = |name: &str, start: StartDatabase, phase: Phase| {
        let metrics = &["records_s", "cpu_us_record", "peak_rss_mb"];
        case(name, false, &DEBEZIUM, metrics, move |testbed, subject| {
            let database = start(testbed.tools())?;
            sources::measure(testbed, subject, &*database, rows, phase)
        })
        .goal("records_s", 5.0)
        .goal("cpu_us_record", 0.25)
        .goal("peak_rss_mb", 0.1)
    };
    let postgres: StartDatabase = |tools| Ok(Box::new(Postgres::start(&tools.scratch)?));
    let mysql: StartDatabase = |tools| Ok(Box::new(MySql::start(tools)?));

    let seconds = plan.seconds(20);
    let copy = |name: &str, is_ordered: bool| {
        let metrics =
            &["lag_max_s", "lag_p50_s", "equal_s", "transactions_s", "plain_transactions_s"];
        case(name, false, &DEBEZIUM, metrics, move |testbed, _| {
            pgbench::measure(testbed, seconds, is_ordered)
        })
        .only(Subject::KeldFsync)
        .limit("lag_max_s", LAG_MAX_S)
    };

    let cases = [
        source("PostgreSQL, snapshot", postgres, Phase::Snapshot),
        source("PostgreSQL, changes", postgres, Phase::Changes),
        source("MySQL, snapshot", mysql, Phase::Snapshot),
        source("MySQL, changes", mysql, Phase::Changes),
        copy("copy under pgbench", false),
        copy("copy under pgbench, whole transactions", true),
    ];
    cases.into_iter().map(|case| case.with_own_servers().takes(40)).collect()
}
