//! Random request sequences from one classic protocol group member that sometimes loses its member
//! ID, sent to both Kafka and Keld.

use super::{History, STEPS};
use crate::differential::comparison_runner::Side;
use crate::differential::groups::{generation, heartbeat, join, keep_member, leave, sync};
use keld_testkit::Broker;
use keld_types::ErrorCode;
use keld_wire::messages::{DescribeGroupsRequest, HeartbeatRequest, SyncGroupRequest};
use keld_wire::{Response, Str};

/// Clears the member ID that the test has stored for this broker (Kafka or Keld), if `response` is
/// a successful LeaveGroup response.
fn forget(side: &mut Side, response: &Response) {
    if let Response::LeaveGroup(found) = response
        && found.members.iter().all(|member| member.error_code == ErrorCode::NONE)
    {
        // The response still contains the old ID.
        let former = side.text("member");
        side.keep_text("former member", &former);
        side.keep_text("member", &Str::default());
    }
}

fn describe(group: &str) -> DescribeGroupsRequest {
    DescribeGroupsRequest { groups: vec![Str::from(group)], ..DescribeGroupsRequest::default() }
}

/// Kafka hands out a new group's first member ID before the group's record is committed, and
/// DescribeGroups reads only committed state.
fn await_new_group(side: &mut Side, response: &Response, group: &str) {
    if side.node.broker() == Broker::Kafka
        && let Response::JoinGroup(joined) = response
        && joined.error_code == ErrorCode::MEMBER_ID_REQUIRED
    {
        let exists = |_: &mut Side, response: &Response| match response {
            Response::DescribeGroups(found) => found.groups[0].error_code.is_none(),
            _ => false,
        };
        side.until("the group is committed", 6, |_| describe(group), exists);
    }
}

pub(super) fn tell(history: &mut History<'_>) {
    let before = history.pair.differences();
    for side in history.pair.sides() {
        side.keep_text("member", &Str::default());
        side.keep_number("generation", 0);
    }
    for step in 0..STEPS {
        if history.pair.differences() > before {
            return;
        }
        let group = history.name.clone();
        let by = history.one(&[0, 0, 0, -1, 1]);
        let name = |what: &str| format!("{group} {step} {what}");
        match history.dice.below(14) {
            0..=3 => {
                let build = |side: &Side| join(5, &group, side.text("member"));
                history.pair.ask_then(&name("joins"), 5, build, |side, response| {
                    keep_member(side, response);
                    await_new_group(side, response, &group);
                });
            }
            4..=6 => history.pair.ask(&name("syncs"), 5, |side| SyncGroupRequest {
                generation_id: generation(side) + by,
                ..sync(side, 5, &group)
            }),
            7 | 8 => history.pair.ask(&name("beats"), 4, |side| HeartbeatRequest {
                generation_id: generation(side) + by,
                ..heartbeat(side, &group)
            }),
            9 => {
                let member = history.one(&["", "stranger"]);
                history.commit(member, by);
            }
            10 => history.fetch_offsets(),
            11 => {
                let build = |side: &Side| leave(side, 5, &group, side.text("member"));
                history.pair.ask_then(&name("leaves"), 5, build, forget);
            }
            12 => history.delete(),
            _ => history.pair.ask(&name("described"), 6, |_| describe(&group)),
        }
    }
}
