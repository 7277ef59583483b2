//! The steps of one produce, one fetch and one offset commit, for Callgrind to count their instructions.
//!
//! Given a step's name, the program prepares that step and runs it once inside [`counted`], the
//! only function that Callgrind measures. Without a name it lists the steps. The same binary gives
//! the same counts on every machine. Files are real, and kernel work is not counted.
//! `cargo xtask guard` runs every step and compares with `bench/guard/baseline.tsv`.

use bytes::Bytes;
use keld_coordinator::{
    CoordinatorConfig, CoordinatorMachine as _, GroupShard, Now, ReplyToken, Step,
};
use keld_env::os::OsDisk;
use keld_log::{
    AppendInfo, AppendOrigin, DirectoryKind, FetchData, LeaderAppend, LogConfig, LogDirectory,
    MetaProperties, OpenLog, PartitionLog, ReadBounds,
};
use keld_record::{
    BatchBuilder, Compression, RecordBatch, ValidateOptions, Validated, check_produce_records,
    validate,
};
use keld_types::{
    BrokerId, ClusterId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition,
    Uuid,
};
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use keld_wire::messages::{
    FetchRequest, FetchResponse, OffsetCommitRequest, ProduceRequest, ProduceResponse,
};
use keld_wire::{
    Decode as _, Decoder, Encoded, Encoder, Records, RecordsPart, Request, RequestPreamble,
    Response, Str, encode_request,
};
use std::hint::black_box;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

/// The same allocator as the broker's, so that the instruction counts include its cost.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const TOPIC: &str = "orders";
const NOW_MS: i64 = 1_700_000_000_000;
const EPOCH: LeaderEpoch = LeaderEpoch::new(3);
/// The API versions that Kafka 4 clients use when addressing a topic by name.
const PRODUCE_VERSION: i16 = 12;
const FETCH_VERSION: i16 = 12;
const COMMIT_VERSION: i16 = 9;
const NOW: Now = Now { wall_ms: NOW_MS, monotonic: Duration::ZERO };
/// The number of batches written to a log before the measured operation runs, enough for two
/// hundred index entries.
const BATCHES: usize = 200;

fn partition() -> TopicPartition {
    TopicPartition::new(TopicName::new(TOPIC), PartitionIndex::new(0))
}

/// Builds a record batch with `records` records of 100 bytes each.
fn batch(records: usize, compression: Compression) -> Bytes {
    let mut builder = BatchBuilder::new(compression);
    let mut state = 88_172_645_463_325_252_u64;
    for index in 0..records {
        let value: Vec<u8> = (0..100)
            .map(|_| {
                state ^= state << 13;
                state ^= state >> 7;
                state ^= state << 17;
                b'a' + (state >> 40) as u8 % 16
            })
            .collect();
        let timestamp = NOW_MS + index as i64;
        builder.append(timestamp, Some(b"key-1234"), Some(&value), &[]).expect("a record");
    }
    builder.finish().expect("a batch")
}

fn record_batch(records: usize, compression: Compression) -> RecordBatch {
    RecordBatch::parse(&batch(records, compression)).expect("a batch")
}

fn validated(records: usize) -> Validated {
    let partition = partition();
    let options = ValidateOptions::new(&partition, EPOCH, NOW_MS);
    validate(&record_batch(records, Compression::None), &options).expect("a valid batch")
}

/// Creates a log in a fresh directory with `batches` batches of `records` records.
fn log(batches: usize, records: usize) -> PartitionLog {
    // Relative, so that its length, which is counted too, is the same in every checkout.
    std::env::set_current_dir(env!("CARGO_TARGET_TMPDIR")).expect("a folder for files");
    let path = Path::new("log-dir");
    // Left over from a previous step.
    std::fs::remove_dir_all(path).ok();
    std::fs::create_dir(path).expect("a directory");
    let disk = Arc::new(OsDisk);
    let meta = MetaProperties {
        cluster_id: ClusterId::new("guard"),
        node_id: BrokerId::new(1),
        directory_id: None,
    };
    LogDirectory::format(disk.as_ref(), path, &meta).expect("formatted");
    let directory = LogDirectory::open(disk, path.to_owned()).expect("opened");
    let mut log = directory
        .open_log(OpenLog {
            partition: partition(),
            kind: DirectoryKind::Current,
            topic_id: Some(TopicId::new(Uuid::from_parts(1, 2))),
            config: LogConfig::default(),
            now_ms: NOW_MS,
        })
        .expect("a log");
    for _ in 0..batches {
        append_to(&mut log, &mut [validated(records)]);
    }
    log.set_high_watermark(log.log_end_offset());
    log
}

fn append_to(log: &mut PartitionLog, batches: &mut [Validated]) -> AppendInfo {
    let origin = AppendOrigin::Client;
    let append = LeaderAppend {
        batches,
        origin,
        must_begin_at_zero: true,
        leader_epoch: EPOCH,
        now_ms: NOW_MS,
    };
    log.append_as_leader(append).expect("appended")
}

fn text(text: &'static str) -> Str {
    Str::from_static(text)
}

/// Encodes a request as a frame without the length prefix.
fn frame(request: &Request, version: i16) -> Bytes {
    let encoded = encode_request(7, Some(text("guard")), request, version).expect("a request");
    encoded.to_bytes().expect("a request without external records").slice(4..)
}

fn produce_frame(records: usize) -> Bytes {
    let data = PartitionProduceData {
        records: Some(Records::from(batch(records, Compression::None))),
        ..PartitionProduceData::default()
    };
    let topic = TopicProduceData {
        name: text(TOPIC),
        partition_data: vec![data],
        ..TopicProduceData::default()
    };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..ProduceRequest::default()
    };
    frame(&Request::Produce(request), PRODUCE_VERSION)
}

fn produce_response() -> Response {
    let partition = PartitionProduceResponse { base_offset: 1234, ..Default::default() };
    let topic = TopicProduceResponse {
        name: text(TOPIC),
        partition_responses: vec![partition],
        ..TopicProduceResponse::default()
    };
    ProduceResponse { responses: vec![topic], ..ProduceResponse::default() }.into()
}

fn fetch_frame() -> Bytes {
    let partition = FetchPartition {
        fetch_offset: 1234,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic =
        FetchTopic { topic: text(TOPIC), partitions: vec![partition], ..FetchTopic::default() };
    let request = FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    frame(&Request::Fetch(request), FETCH_VERSION)
}

fn fetch_response() -> Response {
    let external = RecordsPart::External { handle: 0, length: 64 << 10 };
    let records = Records::from(external);
    let partition = PartitionData {
        high_watermark: 1234,
        last_stable_offset: 1234,
        log_start_offset: 0,
        records: Some(records),
        ..PartitionData::default()
    };
    let topic = FetchableTopicResponse {
        topic: text(TOPIC),
        partitions: vec![partition],
        ..FetchableTopicResponse::default()
    };
    FetchResponse { responses: vec![topic], ..FetchResponse::default() }.into()
}

/// Prepares the inputs of a log read: a filled log, the read's limits and its start offset.
fn log_to_read(offset: i64) -> (PartitionLog, ReadBounds, Offset) {
    let log = log(BATCHES, 50);
    let bounds = ReadBounds {
        offset_max: log.log_end_offset(),
        bytes_max: 64 << 10,
        min_one_batch: true,
        with_aborted: false,
    };

    // A read allocates a buffer of this size. Without a warm-up, the count includes the setup of an
    // allocator page, whose cost depends on what opening the log has freed.
    drop(black_box(vec![0_u8; 4096]));
    (log, bounds, Offset::new(offset))
}

/// Prepares an offset commit of a group that has committed once, with the offset of its record.
fn shard_to_commit() -> (GroupShard, OffsetCommitRequest, Offset) {
    let mut shard = GroupShard::new(CoordinatorConfig::default());
    drop(shard.finish_loading(NOW));
    let topic = OffsetCommitRequestTopic {
        name: text(TOPIC),
        partitions: vec![OffsetCommitRequestPartition::default()],
        ..OffsetCommitRequestTopic::default()
    };
    let request = OffsetCommitRequest {
        group_id: text("billing"),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };

    let mut input = (shard, request, Offset::ZERO);
    assert_eq!(commit_1_coordinate(&mut input).replies.len(), 1, "the commit is acknowledged");
    input
}

fn encode(response: &Response, version: i16) -> Encoded {
    let mut out = Encoder::with_capacity(256);
    response.encode(&mut out, version).expect("encoded");
    out.finish()
}

/// Encodes `response` once as a warm-up, and returns it. The allocator then has its first pages set
/// up, so that work does not add to the measured instruction count.
fn warm(response: Response, version: i16) -> Response {
    drop(black_box(encode(&response, version)));
    response
}

fn produce_1_decode(frame: &mut Bytes) -> (RequestPreamble, ProduceRequest) {
    let mut input = Decoder::new(black_box(std::mem::take(frame)));
    let preamble = RequestPreamble::decode(&mut input).expect("a header");
    let request = ProduceRequest::decode(&mut input, PRODUCE_VERSION).expect("a body");
    (preamble, request)
}

fn produce_2_validate(records: &mut Bytes) -> Validated {
    let partition = partition();
    let batch = check_produce_records(PRODUCE_VERSION, black_box(&*records), &partition);
    let options = ValidateOptions::new(&partition, EPOCH, NOW_MS);
    validate(&batch.expect("one batch"), &options).expect("a valid batch")
}

fn produce_3_append((log, batches): &mut (PartitionLog, [Validated; 1])) -> AppendInfo {
    append_to(log, black_box(batches))
}

fn produce_4_encode(response: &mut Response) -> Encoded {
    encode(black_box(&*response), PRODUCE_VERSION)
}

fn fetch_1_decode(frame: &mut Bytes) -> (RequestPreamble, FetchRequest) {
    let mut input = Decoder::new(black_box(std::mem::take(frame)));
    let preamble = RequestPreamble::decode(&mut input).expect("a header");
    let request = FetchRequest::decode(&mut input, FETCH_VERSION).expect("a body");
    (preamble, request)
}

fn fetch_2_read((log, bounds, offset): &mut (PartitionLog, ReadBounds, Offset)) -> FetchData {
    log.read(black_box(*offset), bounds).expect("read")
}

fn fetch_3_encode(response: &mut Response) -> Encoded {
    encode(black_box(&*response), FETCH_VERSION)
}

fn commit_1_coordinate(
    (shard, request, end): &mut (GroupShard, OffsetCommitRequest, Offset),
) -> Step {
    drop(shard.commit_offsets(black_box(&*request), COMMIT_VERSION, ReplyToken::new(0), NOW));
    drop(shard.appended(*end, NOW));
    *end = end.next();
    shard.committed(*end, NOW)
}

/// Runs the measured operation. Callgrind counts instructions only inside this function, so it must
/// not be inlined.
#[inline(never)]
fn counted(step: &mut dyn FnMut()) {
    step();
}

/// Runs the measured operation `step` on `input`. The input and output are dropped outside the
/// region whose instructions are counted.
fn once<I, O>(mut input: I, step: impl Fn(&mut I) -> O) {
    let mut output = None;
    counted(&mut || output = Some(step(&mut input)));
    drop(black_box((input, output)));
}

/// The operations whose instructions are counted, each with its name in the stored baselines.
const STEPS: &[(&str, fn())] = &[
    ("produce_1_decode one_record", || once(produce_frame(1), produce_1_decode)),
    ("produce_1_decode thousand_records", || once(produce_frame(1000), produce_1_decode)),
    ("produce_2_validate one_record", || once(batch(1, Compression::None), produce_2_validate)),
    ("produce_2_validate thousand_records", || {
        once(batch(1000, Compression::None), produce_2_validate)
    }),
    ("produce_2_validate thousand_records_gzip", || {
        once(batch(1000, Compression::Gzip), produce_2_validate)
    }),
    ("produce_2_validate thousand_records_snappy", || {
        once(batch(1000, Compression::Snappy), produce_2_validate)
    }),
    ("produce_2_validate thousand_records_lz4", || {
        once(batch(1000, Compression::Lz4), produce_2_validate)
    }),
    ("produce_2_validate thousand_records_zstd", || {
        once(batch(1000, Compression::Zstd), produce_2_validate)
    }),
    ("produce_3_append one_record", || once((log(BATCHES, 1), [validated(1)]), produce_3_append)),
    ("produce_3_append thousand_records", || {
        once((log(2, 1000), [validated(1000)]), produce_3_append)
    }),
    ("produce_4_encode one_partition", || {
        once(warm(produce_response(), PRODUCE_VERSION), produce_4_encode)
    }),
    ("fetch_1_decode one_partition", || once(fetch_frame(), fetch_1_decode)),
    ("fetch_2_read index_look_up", || once(log_to_read(5001), fetch_2_read)),
    ("fetch_2_read newest", || once(log_to_read(9950), fetch_2_read)),
    ("fetch_3_encode one_partition", || {
        once(warm(fetch_response(), FETCH_VERSION), fetch_3_encode)
    }),
    ("commit_1_coordinate one_partition", || once(shard_to_commit(), commit_1_coordinate)),
];

fn main() -> ExitCode {
    let wanted = std::env::args().nth(1);
    for (name, run) in STEPS {
        match &wanted {
            // There is nowhere to report a closed standard output.
            None => drop(writeln!(std::io::stdout(), "{name}")),
            Some(wanted) if wanted == name => {
                run();
                return ExitCode::SUCCESS;
            }
            Some(_) => {}
        }
    }
    if wanted.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}
