//! Tests of the header `__keld.types`.

use keld_schemas::{Leaf, TypeTree, TypesHeader};

#[test]
fn a_header_gives_types_only_to_the_data_of_its_checksum() {
    let types = TypeTree::Leaf(Leaf::Digits(2));
    let header = TypesHeader::default().write(&types, b"123456789");
    assert_eq!(header, br#"cbf43926"digits 2""#);

    let mut reader = TypesHeader::default();
    assert_eq!(*reader.read(&header, b"123456789"), types);
    assert_eq!(*reader.read(&header, b"1"), TypeTree::Unknown);
    assert_eq!(*reader.read(b"cbf43926{", b"123456789"), TypeTree::Unknown);

    let moved = TypesHeader::transfer(&header, b"123456789", b"1").unwrap();
    assert_eq!(*reader.read(&moved, b"1"), types);
    assert_eq!(TypesHeader::transfer(&header, b"2", b"1"), None);
}
