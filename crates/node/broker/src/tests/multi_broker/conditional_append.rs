//! Tests that the refusal of a conditional append is final.

use super::erasure::set_option;
use super::{Cluster, ErrorCode};
use crate::tests::data_path::produce;
use keld_env::sim::WALL_START_MS;
use keld_record::{BatchBuilder, Compression, Header};
use keld_types::TopicId;

fn append_at_zero(cluster: &Cluster, acks: i16) -> ErrorCode {
    let mut batch = BatchBuilder::new(Compression::None);
    let header = Header::new("keld-expected-offset", "0".to_owned());
    batch.append(WALL_START_MS, None, Some(b"value"), &[header]).unwrap();
    let mut request = produce("t", TopicId::ZERO, 0, batch.finish().unwrap(), acks);
    request.timeout_ms = 1;
    cluster.ask(1, request, 9).responses[0].partition_responses[0].error_code
}

#[test]
fn an_uncommitted_record_causes_no_refusal() {
    let mut cluster = Cluster::new(3);
    cluster.create(1, &[&[1, 2, 3]]);
    set_option(&cluster, "keld.conditional.append.enable", "true".to_owned());
    cluster.run_for(1_000);

    // Nothing is committed until the controller has removed broker 3 from the ISR.
    cluster.kill(3);
    assert_eq!(append_at_zero(&cluster, 1), ErrorCode::NONE);
    assert_eq!(append_at_zero(&cluster, -1), ErrorCode::REQUEST_TIMED_OUT);

    cluster.wait("the refusal", |cluster| append_at_zero(cluster, -1) == ErrorCode::INVALID_RECORD);
}
