//! Cluster links, which mirror topics of another cluster at the same offsets.

mod create;
mod cut;
mod describe;
mod drill;
mod failback;
mod pause_resume_delete;
mod pipes;
mod promote;
mod read_link_state;
mod remote_create;
mod schema_ids;
mod verify;

pub use self::create::{CreatedLink, NewLink, PlannedMirror, create};
pub use self::describe::{LinkDetails, LinkSummary, MirrorSummary, describe, list};
pub(crate) use self::describe::{first_problem, statuses};
pub use self::drill::{Drill, DrillCheck, drill, drill_on_node};
pub use self::failback::{FailbackPlan, plan_failback};
pub use self::pause_resume_delete::{delete, set_paused};
pub use self::promote::{
    MirrorSelection, PromoteOptions, Promoted, PromotedTopic, failover, promote,
};
pub(crate) use self::read_link_state::LinkReport;
pub use self::remote_create::{SourceSecurity, create_for_remote_user};
pub use self::verify::{PartitionComparison, Verification, VerifyRequest, verify};
pub use keld_node_requests::DrilledPipes;
