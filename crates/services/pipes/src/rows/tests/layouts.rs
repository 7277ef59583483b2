//! Tests of separators, and of the tables that pandas and R write.

use super::cells::{drain, reader_of, typed, warning};
use super::*;

/// The records of `table` with inferred types, and with `'` for each quote.
#[track_caller]
fn records(table: &str) -> String {
    read_with(&typed(), table.as_bytes()).concat().replace('"', "'")
}

#[test]
fn the_rows_choose_among_the_separators_of_the_header() {
    for (table, expected) in [
        ("Name;Preis, EUR, kg\nA;1,5\n", "{'Name':'A','Preis, EUR, kg':'1,5'}"),
        ("Name;Preis (netto, EUR, kg)\nA;1\n", "{'Name':'A','Preis (netto, EUR, kg)':1}"),
        ("Name;Preis, EUR\nA;1,5\n", "{'Name':'A','Preis, EUR':'1,5'}"),
        ("id\ta, b; c, d; e\nA\tx; y, z\n", "{'id':'A','a, b; c, d; e':'x; y, z'}"),
        ("id\tcity, land\n1\tRome, IT\n", "{'id':1,'city, land':'Rome, IT'}"),
        ("id,a;b;c\n1,x;y", "{'id':1,'a;b;c':'x;y'}"),
        ("id;a,b\n1;x,y\n2;z\n", "{'id':1,'a,b':'x,y'}{'id':2,'a,b':'z'}"),
        ("Preis (netto, EUR)\n1\n", "{'Preis (netto, EUR)':1}"),
    ] {
        assert_eq!(records(table), expected);
    }

    let columns = vec!["x".to_owned(), "y".to_owned()];
    let options = RowOptions { columns, ..RowOptions::new(CSV, 1000) };
    assert_eq!(read_with(&options, b"1,5;2,5\n"), [r#"{"x":"1,5","y":"2,5"}"#]);
    assert_eq!(read_with(&options, b"A;2,5\n"), [r#"{"x":"A","y":"2,5"}"#]);

    let mut reader = reader_of(&typed(), "id;a, b, c\n");
    assert_eq!(drain(&mut reader, InputState::Idle).len(), 0);
    reader.push(b"1;2\n");
    assert_eq!(drain(&mut reader, InputState::Paused), [r#"{"id":1,"a, b, c":2}"#]);
}

#[test]
fn two_separators_that_fit_are_an_error_for_each_row() {
    let table = "a;b,c\nd;e,f\n1;2,3\n";
    let rows = read(CSV, table);
    assert_eq!(rows.iter().filter(|it| it.contains("may be ';' or ','")).count(), 3, "{rows:?}");
    assert_eq!(
        read(RowFormat::Csv { separator: Some(b',') }, table)[1],
        r#"{"a;b":"1;2","c":"3"}"#
    );
}

#[test]
fn an_empty_cell_of_the_only_column_is_a_row() {
    let series = "t\n\"\"\n1.5\n1e-07\n\"\"\ninf\n\n";
    assert_eq!(records(series), "{'t':null}{'t':1.5}{'t':1e-07}{'t':null}{'t':'Infinity'}");
    assert_eq!(warning(&typed(), series), "");

    assert!(warning(&typed(), "a,b\n1,2\n,\n3,4\n").starts_with("line 3 has only empty cells"));
    assert_eq!(warning(&typed(), "a,b\n1,2\n,\n,\n"), "");
}

#[test]
fn the_levels_of_a_pandas_header_make_one_name() {
    for (header, row, expected) in [
        (
            ",t,t,n,n\n,min,max,sum,mean\ncity,,,,\n",
            "Oslo,1,2,3,4\n",
            "{'city':'Oslo','t min':1,'t max':2,'n sum':3,'n mean':4}",
        ),
        (
            ",,t,n\n,,min,min\ncity,y,,\n",
            "Oslo,2021,1,2\n",
            "{'city':'Oslo','y':2021,'t min':1,'n min':2}",
        ),
        (",t,t\n,std,25%\ncity,,\n", "Oslo,,2\n", "{'city':'Oslo','t std':null,'t 25%':2}"),
        (",t,t\ny,2020,2021\ncity,,\n", "Oslo,1,2\n", "{'city':'Oslo','t 2020':1,'t 2021':2}"),
        (
            ",min,min\n,t,t\ncity,Oslo,Rome\ny,,\n",
            "2020,1,2\n",
            "{'y':2020,'min t Oslo':1,'min t Rome':2}",
        ),
        (
            "a,x,x,y,y\nb,p,q,p,q\ncity,,,,\n",
            "Oslo,1,2,3,4\n",
            "{'city':'Oslo','x p':1,'x q':2,'y p':3,'y q':4}",
        ),
        ("city,t,n\n,first,last\n", "Oslo,a,b\n", "{'city':'Oslo','t first':'a','n last':'b'}"),
        (",min,max\n,t,t\ncity,,\n", "Oslo,1,2\n", "{'city':'Oslo','min t':1,'max t':2}"),
        (",T,T\nday,min,max\n", "Mo,1,2\n", "{'day':'Mo','T min':1,'T max':2}"),
    ] {
        let table = format!("{header}{row}{row}");
        assert_eq!(records(&table), expected.repeat(2));
        assert_eq!(records(&table.repeat(2)), expected.repeat(4));

        let options =
            RowOptions { header_rows: u8::try_from(header.lines().count()).ok(), ..typed() };
        assert_eq!(read_with(&options, table.as_bytes()), read_with(&typed(), table.as_bytes()));
    }
}

#[test]
fn a_row_without_values_is_not_taken_for_the_names_of_an_index() {
    for (table, count) in [
        (",a,b\nAnn,1,2\nBob,,\nCy,3,4\n", 3),
        ("name,tag,tag\nAnn,red,blue\nBob,,\nCy,red,red\n", 3),
        (",a,b\n,kg,m\nAnn,,\nBob,1,2\n", 2),
        (",t,t\n,min,max\n0,,\n1,1,2\n", 2),
        (",Sales,Sales\n,2023,2024\nFruit,,\nPear,1,2\nNuts,,\nPecan,3,4\n", 4),
    ] {
        assert_eq!(records(table).matches('{').count(), count, "{table}");
    }
    let doubtful = records(",t,t\nmonth,1,2\ncity,,\nOslo,3,4\n");
    assert!(doubtful.starts_with("line 2: the row looks like a second header"), "{doubtful}");
}

#[test]
fn the_row_names_of_a_data_frame_are_its_first_column() {
    let expected = "{'column_1':1,'a':1.5,'b':'x y'}{'column_1':2,'a':null,'b':'z'}";
    for table in [",a,b\n1,1.5,x y\n2,,z\n", "'','a','b'\n'1',1.5,'x y'\n'2',NA,'z'\n"] {
        let table = table.replace('\'', "\"");
        assert_eq!(records(&table), expected);
        assert_eq!(warning(&typed(), &table), "");
    }
    for separator in [" ", "\t", ",", ";"] {
        let table = "'a'|'b'\n'1'|1.5|'x y'\n'2'|NA|'z'\n".replace('\'', "\"");
        assert_eq!(records(&table.replace('|', separator)), expected, "{separator}");
    }

    let fractions = records("\"item\",\"price\"\n\"lamp\",9,5\n\"desk\",7,5\n");
    assert_eq!(fractions.matches("the row has 3 fields").count(), 2, "{fractions}");
}
