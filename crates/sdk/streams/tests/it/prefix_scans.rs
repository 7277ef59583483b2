//! `Context::with_prefix`, on sorted and on hashed state stores.

use bytes::Bytes;
use keld_streams::{Context, ProcessError, Processor, Record, TestDriver, Topology};

/// Stores, removes or scans the record's key, as its value says.
struct Keys<const IS_SORTED: bool>;

impl<const IS_SORTED: bool> Processor for Keys<IS_SORTED> {
    type Key = Bytes;
    type Value = String;
    type StateKey = Bytes;
    type StateValue = String;
    type OutKey = Bytes;
    type OutValue = String;

    const IS_SORTED: bool = IS_SORTED;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, Bytes, String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        match value.as_str() {
            "put" => context.put(key, value),
            "remove" => context.remove(key),
            _ => context
                .with_prefix(key)?
                .iter()
                .try_for_each(|(key, value)| context.forward(Record { key, value, timestamp })),
        }
    }
}

fn check<const IS_SORTED: bool>() {
    let topology = Topology::new();
    topology.stream::<Bytes, String>("in").process("keys", Keys::<IS_SORTED>).to("out");
    let mut driver = TestDriver::new(topology).expect("a valid topology");
    let mut send = |key: &[u8], command: &str| -> Vec<Vec<u8>> {
        driver.topic("in").send(Bytes::copy_from_slice(key), command.to_owned(), 0);
        let found = driver.topic::<Bytes, String>("out").read();
        found.into_iter().map(|(key, _, _)| key.to_vec()).collect()
    };
    let long = [&[1][..], &[0xff; 100]].concat();
    let sorted: [&[u8]; 8] = [&[0], &[1], &[1, 0], &[1, 0xff], &long, &[2], &[0xff], &[0xff, 1]];
    for key in sorted.iter().rev() {
        send(key, "put");
    }
    send(&[1, 7], "put");
    send(&[1, 7], "remove");
    for prefix in [&[][..], &[1], &[1, 7], &[1, 0xff], &[3], &[0xff]] {
        let expected: Vec<&[u8]> = sorted.into_iter().filter(|it| it.starts_with(prefix)).collect();
        assert_eq!(send(prefix, "scan"), expected, "{prefix:?}, sorted: {IS_SORTED}");
    }
}

#[test]
fn a_prefix_scan_returns_exactly_the_matching_keys_in_order() {
    check::<true>();
    check::<false>();
}
