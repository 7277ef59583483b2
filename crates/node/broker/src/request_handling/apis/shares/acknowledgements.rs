//! Parses the acknowledgements in ShareFetch and ShareAcknowledge.

use super::SharesApi;
use crate::coordinators::shares::{AckResult, ShareSettings};
use keld_shares::{AcknowledgeType, Acknowledged};
use keld_types::{ErrorCode, GroupId, MemberId, Offset, TopicIdPartition};

/// An acknowledgement batch: first offset, last offset and acknowledge types.
pub(super) type AckBatch<'a> = (i64, i64, &'a [i8]);

/// Whether a ShareFetch or ShareAcknowledge request declares that it renews acquisition locks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Renewal {
    /// The request may not renew acquisition locks, because it does not set `is_renew_ack` or its
    /// version lacks that field.
    Unannounced,
    /// The request sets `is_renew_ack`, which declares that it renews acquisition locks.
    Announced,
}

/// Validates and applies the acknowledgements for one partition.
pub(super) fn acknowledge(
    api: &SharesApi,
    (group, member): (&GroupId, &MemberId),
    partition: TopicIdPartition,
    named: &[AckBatch<'_>],
    (settings, renewal): (&ShareSettings, Renewal),
) -> AckResult {
    if api.node_context.image_now().topic_by_id(partition.topic_id).is_none() {
        return AckResult::Now(ErrorCode::UNKNOWN_TOPIC_ID);
    }
    let Some(types) = types(named, renewal == Renewal::Announced) else {
        return AckResult::Now(ErrorCode::INVALID_REQUEST);
    };
    if !settings.allows_renewal && types.iter().flatten().any(|it| *it == AcknowledgeType::Renew) {
        return AckResult::Now(ErrorCode::INVALID_RECORD_STATE);
    }
    let acks = named.iter().zip(&types).map(|((first, last, _), types)| Acknowledged {
        first: Offset::new(*first),
        last: Offset::new(*last),
        types,
    });
    let acks: Vec<_> = acks.collect();
    api.shares.acknowledge((group, member), partition, &acks, settings)
}

/// Decodes the acknowledge types (such as accept or reject) of each acknowledgement batch. Returns
/// `None` if an offset range or a type is invalid.
fn types(named: &[AckBatch<'_>], may_renew: bool) -> Option<Vec<Vec<AcknowledgeType>>> {
    let mut behind = 0;
    let mut all = Vec::with_capacity(named.len());
    for (first, last, types) in named {
        let length = last.checked_sub(*first)?.checked_add(1)?;
        let fits = types.len() == 1 || i64::try_from(types.len()) == Ok(length);
        if length < 1 || *first < behind || !fits {
            return None;
        }
        behind = last.checked_add(1)?;
        let types = types.iter().map(|id| {
            AcknowledgeType::from_id(*id).filter(|it| may_renew || *it != AcknowledgeType::Renew)
        });
        all.push(types.collect::<Option<Vec<_>>>()?);
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgement_batches_need_valid_offset_ranges_and_types() {
        use AcknowledgeType::{Accept, Reject, Renew};
        let good = types(&[(0, 4, &[1]), (5, 6, &[1, 3])], false);
        assert_eq!(good, Some(vec![vec![Accept], vec![Accept, Reject]]));
        assert_eq!(types(&[(0, 0, &[4])], true), Some(vec![vec![Renew]]));
        let bad: [&[AckBatch<'_>]; 9] = [
            &[(0, 0, &[4])],
            &[(0, 0, &[5])],
            &[(0, 0, &[-1])],
            &[(0, 4, &[])],
            &[(0, 4, &[1, 1])],
            &[(4, 0, &[1])],
            &[(0, 4, &[1]), (4, 5, &[1])],
            &[(-3, 4, &[1])],
            &[(i64::MIN, i64::MAX, &[1])],
        ];
        for named in bad {
            assert_eq!(types(named, false), None, "{named:?}");
        }
    }
}
