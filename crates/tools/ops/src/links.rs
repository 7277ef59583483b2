//! Cluster links, which mirror topics of another cluster at the same offsets.

mod create;
mod describe;
mod failback;
mod pause_resume_delete;
mod promote;
mod query;
mod verify;

pub use self::create::{CreatedLink, NewLink, PlannedMirror, create};
pub use self::describe::{LinkDetails, LinkSummary, MirrorSummary, describe, list};
pub use self::failback::{FailbackPlan, plan_failback};
pub use self::pause_resume_delete::{delete, set_paused};
pub use self::promote::{MirrorSelection, Promoted, PromotedTopic, failover, promote};
pub use self::verify::{PartitionComparison, Verification, VerifyRequest, verify};
