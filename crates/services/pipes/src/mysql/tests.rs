//! Decodes events that MySQL 9.6 wrote, whole and damaged.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{BinlogCapture, EventReader, MySqlEnvelope, MySqlFlavor, TableStates};

/// The types and bodies of one transaction's GTID, `BEGIN`, table map, rows and commit.
const EVENTS: [(u8, &str); 5] = [
    (42, "026e00000002c103ce468006e50322c9038d021d0204f1030000000204040606746167081c0a24"),
    (2, "08000000000000000100000000 7300 424547494e"),
    (
        19,
        "6a000000000001000173000174000d030d1003feff0ffef5fefef613110101f701040300ee9004f801fe0305 \
         0202fe1f010170030508fcff003f070100041d0269640179016201750165016701760163016a017302626e01 \
         6402746d0b0208e00503010178060502016101620801000c02fff8",
    ),
    (
        30,
        "6a0000000000110002000dffff00000100000078010105000000021900000000000000010100000000000000 \
         0000f03f000000000000004001610100622a00000000010029000b000100020c006103001d000501000b0d00 \
         0b150000000000000000407dc39425ad49b2540101618001327ffffeff",
    ),
    (16, "0700000000000000"),
];

fn events() -> Vec<Vec<u8>> {
    let event = |(kind, digits): &(u8, &str)| {
        let mut event = vec![0_u8; 19];
        event[4] = *kind;
        event.extend(hex::decode(digits.replace(' ', "")).expect("hex"));
        event
    };
    EVENTS.iter().map(event).collect()
}

/// Returns the first record's value, or `None` if there is an error or no record.
fn decode(events: Vec<Vec<u8>>) -> (Option<Value>, BinlogCapture) {
    let envelope =
        MySqlEnvelope { flavor: MySqlFlavor::MySql, prefix: "db".into(), database: "s".into() };
    let charsets = [(8, "latin1"), (63, "binary"), (224, "utf8mb4"), (255, "utf8mb4")];
    let charsets = BTreeMap::from(charsets.map(|(id, name)| (id, name.to_owned())));
    let mut capture = BinlogCapture::new(envelope, 1, charsets);
    capture.tables.topics.insert("t".into(), "db.s.t".into());

    let mut reader = EventReader::new(MySqlFlavor::MySql);
    for event in events {
        if reader.read(event.into()).and_then(|event| capture.take(&event, 1)).is_err() {
            return (None, capture);
        }
    }
    let items = capture.take_batch().items;
    (items.first().map(|item| serde_json::from_str(&item.text()).expect("JSON")), capture)
}

#[test]
fn a_transaction_gives_records_and_advances_the_position() {
    let (value, capture) = decode(events());
    let row = json!({
        "id": 1, "y": 2020, "b": "AQE=", "u": 5, "e": "b",
        "g": { "wkb": "AQEAAAAAAAAAAADwPwAAAAAAAABA", "srid": null, "extensions": null }, "v": "a", "c": "b",
        "j": "{\"a\": [1, 2.0, 1e100]}", "s": "x", "bn": "YQAA", "d": "1.50", "tm": -1_010_000,
    });
    assert_eq!(value.expect("a record")["after"], row);
    assert_eq!(capture.position.seen().to_string(), "f0672340-03f9-11f2-a387-02fc00000001:tag:1");
    assert!(capture.is_between_transactions());
}

#[test]
fn the_written_part_of_a_transaction_is_replayed_and_not_written_again() {
    let (_, mut capture) = decode(events());
    for (written_events, replayed) in [(Some(3), 1), (None, 0)] {
        capture.position.last.as_mut().expect("a transaction").events = written_events;
        capture.connect(&capture.position.seen()).expect("the same server");
        let mut reader = EventReader::new(MySqlFlavor::MySql);
        for event in events() {
            capture.take(&reader.read(event.into()).expect("an event"), 1).expect("taken");
        }
        assert_eq!(std::mem::take(&mut capture.replayed).len(), replayed);
        assert_eq!(capture.take_batch().items, []);
    }
}

#[test]
fn damaged_events_do_not_panic_and_a_cut_row_requests_a_snapshot() {
    let whole = events();
    for (number, event) in whole.iter().enumerate() {
        for at in 0..event.len() {
            for byte in [0, 0x7f, 0xfe, 0xff] {
                let mut changed = whole.clone();
                changed[number][at] = byte;
                decode(changed);
            }
        }
    }

    // The rows start after the header, 11 bytes of the body and the bitmap.
    for length in 33..whole[3].len() {
        let mut cut = whole.clone();
        cut[3].truncate(length);
        let (value, capture) = decode(cut);
        assert!(value.is_none() && capture.tables.needs_snapshot("t"), "{length}");
    }
}

#[test]
fn each_column_with_an_invalid_date_is_named_once() {
    let mut tables = TableStates::default();
    tables.note_invalid_dates("t", ["born_at".to_owned(), "seen".to_owned()].into());
    tables.note_invalid_dates("t", ["born".to_owned(), "seen".to_owned()].into());
    assert_eq!(tables.invalid_dates["t"], "born_at, seen, born");
}
