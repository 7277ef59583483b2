//! `keld cluster`: brokers, quorum, features and log directories; health checks; draining and
//! rebalancing.

mod drain;
mod execute;
mod health;
mod moves;
mod plan;
mod rebalance;
mod report;
mod slow;
mod survey;

use clap::Subcommand;
use keld_env::Env;
use keld_wire::ApiKey;
use serde_json::json;

use super::watch::Watch;
use super::{Connect, Shown};
use keld_kafka_tools::scripts::{of_all_brokers, usable};
use keld_ops::cluster::info;
use keld_ops::failure::Outcome;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows, print_list};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld cluster health --watch
  keld cluster drain 3 --dry-run
  keld cluster rebalance --execute --throttle 50000000
  keld cluster moves --watch
  keld cluster moves --cancel
  keld cluster slow                  # the slowest requests of the last hour
  keld cluster info
  keld cluster quorum
  keld cluster features -o json
  keld cluster apis
  keld cluster dirs";

const HEALTH_EXAMPLES: &str = "\
Examples:
  keld cluster health
  keld cluster health --json | jq .findings
  until keld cluster health -b broker-1:9092 >/dev/null; do sleep 5; done";

/// Timeouts after which a broker or controller is reported as unresponsive.
const HEALTH_TIMEOUTS: [(&str, &str); 2] =
    [("default.api.timeout.ms", "10000"), ("request.timeout.ms", "5000")];

#[derive(Debug, Subcommand)]
pub(super) enum Cluster {
    /// Check cluster health and suggest fixes. Exit status 0 means healthy.
    #[command(after_help = HEALTH_EXAMPLES)]
    Health {
        /// Warn when a volume has less than this percentage free.
        #[arg(long, value_name = "PERCENT", env = "KELD_FREE_MIN", default_value_t = 10)]
        #[arg(value_parser = clap::value_parser!(u8).range(..=100))]
        free_min: u8,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        watch: Watch,
    },
    /// Move all leaders, then all replicas, off a broker.
    Drain(drain::Drain),
    /// Balance replicas and leaders across brokers.
    Rebalance(rebalance::Rebalance),
    /// Show the progress of partition reassignments, or cancel them.
    Moves {
        /// Cancel the reassignments of these partitions (TOPIC-PARTITION), or of all if none is
        /// given.
        #[arg(long, value_name = "PARTITION", num_args = 0.., conflicts_with = "watch")]
        cancel: Option<Vec<String>>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        watch: Watch,
    },
    /// Show the slowest requests of the last hour with their latency breakdown.
    Slow {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show the cluster ID and brokers.
    Info {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show the voters and observers of the metadata quorum.
    Quorum {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show feature levels.
    Features {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show the API versions that each broker supports.
    Apis {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show the log directories of all brokers.
    Dirs {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Cluster) -> Outcome {
    match verb {
        Cluster::Health { free_min, connect, shown, watch } => {
            let admin = connect.admin_with(env, &HEALTH_TIMEOUTS)?;
            let form = shown.form();
            let mut watching = watch.start(console, env)?;
            loop {
                let answer = health::run(console, &admin, free_min, form).await;
                if let Some(outcome) = watching.end(console, answer).await {
                    return outcome;
                }
            }
        }
        Cluster::Moves { cancel, connect, shown, watch } => {
            let admin = connect.admin(env)?;
            if let Some(wanted) = cancel {
                connect.confirm(console, "stop moving partitions")?;
                return moves::cancel(console, &admin, &wanted, &shown).await;
            }
            let mut watching = watch.start(console, env)?;
            loop {
                let answer = moves::run(console, &admin, shown.form()).await;
                if let Some(outcome) = watching.end(console, answer).await {
                    return outcome;
                }
            }
        }
        Cluster::Slow { connect, shown } => {
            return slow::run(console, &connect.admin(env)?, shown.form()).await;
        }
        Cluster::Drain(verb) => return drain::run(console, env, verb).await,
        Cluster::Rebalance(verb) => return rebalance::run(console, env, verb).await,
        Cluster::Info { connect, shown } => {
            let cluster = info::brokers(&connect.admin(env)?).await?;
            if shown.form() == Form::Table {
                console.line(format!("cluster {}", cluster.cluster_id));
            }
            let columns = ["broker", "host", "port", "rack", "fenced", "controller"];
            print_list(console, shown.form(), &columns, &cluster.brokers);
        }
        Cluster::Quorum { connect, shown } => {
            let members = info::quorum(&connect.admin(env)?).await?;
            let columns = ["node", "role", "leader", "epoch", "end_offset", "high_watermark"];
            print_list(console, shown.form(), &columns, &members);
        }
        Cluster::Features { connect, shown } => {
            let features = info::features(&connect.admin(env)?).await?;
            let columns = ["feature", "supported_min", "supported_max", "finalized"];
            print_list(console, shown.form(), &columns, &features);
        }
        Cluster::Apis { connect, shown } => {
            let mut rows = Rows::new(&["broker", "api", "key", "min", "max", "usable"]);
            for (broker, apis) in of_all_brokers(&connect.admin(env)?).await? {
                for api in apis? {
                    rows.push(vec![
                        json!(broker.broker_id),
                        json!(ApiKey::from_code(api.api_key).map(ApiKey::name)),
                        json!(api.api_key),
                        json!(api.min_version),
                        json!(api.max_version),
                        json!(usable(&api)),
                    ]);
                }
            }
            rows.print(console, shown.form());
        }
        Cluster::Dirs { connect, shown } => {
            let dirs = info::log_dirs(&connect.admin(env)?).await?;
            let columns = ["broker", "directory", "error", "replicas", "bytes", "usable", "total"];
            print_list(console, shown.form(), &columns, &dirs);
        }
    }
    Ok(())
}
