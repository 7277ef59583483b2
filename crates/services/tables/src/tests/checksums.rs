//! Tests that `verify` does not repeat the writer's mistakes.

use keld_pipes::postgres::{Column, Type};
use serde_json::json;

use super::{MemoryTable, record, rules};
use crate::{ColumnRules, Mode, Record, RowChecksums, parse_column_setting};

#[test]
fn a_time_that_the_writer_reads_in_another_unit_is_a_difference() {
    let bigint = Type { id: 20, modifier: -1 };
    let timestamp = Type { id: 1114, modifier: 3 };
    let row = json!({ "at": 86_400_000 });

    for (writers_type, is_equal) in [("time(ms)", true), ("time(us)", false), ("time(s)", false)] {
        let declared =
            [("at".to_owned(), parse_column_setting(writers_type).expect("a type"))].into();
        let mut copy = MemoryTable::new(ColumnRules { declared, ..rules(Mode::Upsert) });
        let errors = copy.write([Record { key: Some("1".into()), ..record(&row.to_string()) }]);
        assert!(errors.is_empty());
        let file = copy.table.data_files().next().expect("a file");

        for (of, setting) in [(bigint, "time(ms)"), (timestamp, "time")] {
            let columns = [Column { name: "at".into(), of, is_key: false }];
            let settings = [("at".to_owned(), setting.to_owned())].into();
            let checksums =
                RowChecksums::new(&copy.rules, &copy.table, &columns, settings).expect("valid");
            let projection = checksums.all_rows();
            let stored =
                checksums.read(&copy.fetch(file, &projection), &projection, &[]).expect("rows");
            assert_eq!(stored[0].1 == checksums.of_source(&row), is_equal, "{writers_type} {of:?}");
        }
    }
}
