//! Endpoints that describe and diagnose the cluster and its reassignments.

use std::time::Duration;

use keld_client::Admin;
use keld_http::access::{AclOperation, Rule};
use keld_ops::cluster::balancer::requests;
use keld_ops::cluster::cost::{self, CostRequest, Prices};
use keld_ops::cluster::drain_and_rebalance::ReassignmentPlan;
use keld_ops::cluster::health::{self, FREE_PERCENT_MIN, FREE_PERCENT_VARIABLE};
use keld_ops::cluster::{info, reassignments};
use keld_ops::command_error::Failure;
use keld_ops::delay_diagnosis::{self, WhyRequest};
use keld_ops::slow_requests;

use crate::endpoint_definition::{
    Call, Endpoint, Handled, Param, get, option, positional, post, reply,
};
use crate::rebalance::MOVES_STOP;

const WHY: &[Param] = &[positional("name"), option("is", "--is"), option("watch", "--watch")];

const PRICES: &[Param] = &[
    option("price_gb", "--price-gb"),
    option("price_put", "--price-put"),
    option("price_get", "--price-get"),
];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("health", "cluster health", &[], |call| Box::pin(check_health(call))),
    get("brokers", "cluster info", &[], |call| Box::pin(brokers(call))),
    get("quorum", "cluster quorum", &[], |call| Box::pin(quorum(call))),
    get("features", "cluster features", &[], |call| Box::pin(features(call))),
    get("disks", "cluster dirs", &[], |call| Box::pin(log_dirs(call))),
    get("slow", "cluster slow", &[], |call| Box::pin(slow_requests(call))),
    get("cost", "cluster cost", PRICES, |call| Box::pin(report_cost(call))),
    get("flow", "flow", &[positional("name")], |call| Box::pin(flow(call))),
    get("why", "why", WHY, |call| Box::pin(diagnose(call))),
    get("moves", "cluster moves", &[], |call| Box::pin(list_moves(call))),
    get("plan", "cluster rebalance", &[option("throttle", "--throttle")], |call| {
        Box::pin(plan(call))
    }),
    get("balancer", "cluster balancer", &[], |call| Box::pin(balancer(call))),
    post("balancer/mode", "cluster balancer", &[positional("mode")], |call| {
        Box::pin(set_balancer_mode(call))
    }),
    post(MOVES_STOP, "cluster moves --cancel", &[], |call| Box::pin(cancel_moves(call)))
        .requiring(Rule::Cluster(AclOperation::Alter)),
];

async fn flow(call: Call) -> Handled {
    let name: Option<String> = call.params.optional("name")?;
    reply(keld_ops::flow::read(&call.admin, name.as_deref()).await?)
}

/// Runs the cluster health check, with the free disk space threshold from the node's environment
/// variable `KELD_FREE_MIN`.
async fn check_health(call: Call) -> Handled {
    let free_min = match std::env::var(FREE_PERCENT_VARIABLE) {
        Err(_) => FREE_PERCENT_MIN,
        Ok(text) => text.parse().ok().filter(|percent| *percent <= 100).ok_or_else(|| {
            Failure::usage(format!("{FREE_PERCENT_VARIABLE}={text} is not a percentage"))
        })?,
    };
    let admin = Admin::new(call.admin.client().for_diagnosis(Duration::ZERO));
    reply(health::check(&admin, free_min).await?)
}

async fn brokers(call: Call) -> Handled {
    reply(info::brokers(&call.admin).await?.brokers)
}

async fn quorum(call: Call) -> Handled {
    reply(info::quorum(&call.admin).await?)
}

async fn features(call: Call) -> Handled {
    reply(info::features(&call.admin).await?)
}

async fn log_dirs(call: Call) -> Handled {
    reply(info::log_dirs(&call.admin).await?)
}

async fn slow_requests(call: Call) -> Handled {
    reply(slow_requests::slowest(&call.admin).await?)
}

async fn report_cost(Call { admin, params }: Call) -> Handled {
    let default = Prices::DEFAULT;
    let prices = Prices {
        per_gb: params.optional("price_gb")?.unwrap_or(default.per_gb),
        per_million_puts: params.optional("price_put")?.unwrap_or(default.per_million_puts),
        per_million_gets: params.optional("price_get")?.unwrap_or(default.per_million_gets),
    };
    reply(cost::report(&admin, CostRequest { prices, measure: None }).await?)
}

async fn diagnose(call: Call) -> Handled {
    let request = WhyRequest {
        name: call.params.optional("name")?,
        kind: call.params.optional("is")?,
        sample_seconds: call.params.optional("watch")?.unwrap_or(delay_diagnosis::SAMPLE_SECONDS),
    };
    reply(delay_diagnosis::explain(&call.admin, &request).await?)
}

async fn list_moves(call: Call) -> Handled {
    reply(reassignments::list(&call.admin).await?)
}

async fn plan(Call { admin, params }: Call) -> Handled {
    reply(ReassignmentPlan::rebalance(&admin, params.optional("throttle")?).await?.report())
}

async fn balancer(call: Call) -> Handled {
    reply(requests::status(&call.admin).await?)
}

async fn set_balancer_mode(call: Call) -> Handled {
    reply(requests::set_mode(&call.admin, &call.params.required::<String>("mode")?).await?)
}

async fn cancel_moves(call: Call) -> Handled {
    reply(reassignments::cancel(&call.admin, &[]).await?)
}
