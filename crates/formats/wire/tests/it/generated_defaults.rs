//! Tests that each message's `Default` value matches the defaults in its schema.

use crate::random_values::{Schema, Struct};
use crate::schemas::every;

#[test]
fn a_default_message_encodes_the_schema_defaults() {
    for (recoder, message) in every() {
        for version in recoder.versions.iter() {
            let schema = Schema { message: &message, version };
            let fields = schema.present(&message.fields).map(|field| schema.default(field));
            let expected = schema.bytes(&Struct { fields: fields.collect(), unknown: Vec::new() });
            let bytes = (recoder.default)(version);
            let case = format!("{} v{version}", recoder.name);
            assert_eq!(bytes.as_deref(), Ok(expected.as_slice()), "{case}");
        }
    }
}
