//! AlterClientQuotas and AlterUserScramCredentials.

use crate::cluster::Cluster;
use keld_controller::{Command, Reply};
use keld_types::ErrorCode;
use keld_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use keld_wire::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use keld_wire::messages::{AlterClientQuotasRequest, AlterUserScramCredentialsRequest};

/// Sends an AlterClientQuotas command. Returns the error code and the number of metadata records
/// generated.
fn alter(
    cluster: &mut Cluster,
    entity: &[(&str, Option<&str>)],
    changes: &[(&str, Option<f64>)],
) -> (ErrorCode, usize) {
    let entity = entity.iter().map(|(kind, name)| EntityData {
        entity_type: (*kind).into(),
        entity_name: name.map(Into::into),
        ..Default::default()
    });
    let changes = changes.iter().map(|(key, value)| OpData {
        key: (*key).into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
        ..Default::default()
    });
    let entry =
        EntryData { entity: entity.collect(), ops: changes.collect(), ..Default::default() };
    let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    let decision = cluster.decide(Command::AlterClientQuotas(request));
    let Reply::AlterClientQuotas(response) = decision.reply else { panic!() };
    (response.entries[0].error_code, decision.records.len())
}

#[test]
fn quotas_are_set_changed_and_removed() {
    let mut cluster = Cluster::empty(false, &[]);
    let (none, invalid) = (ErrorCode::NONE, ErrorCode::INVALID_REQUEST);
    let anna = [("user", Some("anna"))];
    let all_clients = [("user", None), ("client-id", None)];
    let rate = "producer_byte_rate";
    assert_eq!(alter(&mut cluster, &anna, &[(rate, Some(5.0)), ("x", None)]), (none, 1));
    assert_eq!(alter(&mut cluster, &anna, &[(rate, Some(5.0))]), (none, 0));
    assert_eq!(alter(&mut cluster, &all_clients, &[("request_percentage", Some(0.5))]), (none, 1));
    let connections = [("connection_creation_rate", Some(3.0))];
    assert_eq!(alter(&mut cluster, &[("ip", Some("10.0.0.1"))], &connections), (none, 1));
    assert_eq!(cluster.image.client_quotas.len(), 3);
    for (entity, key, value) in [
        (&anna[..], "nothing", 1.0),
        (&anna, rate, 0.0),
        (&anna, rate, f64::NAN),
        (&anna, rate, 1.5),
        (&anna, "connection_creation_rate", 1.0),
        (&[], rate, 1.0),
        (&[("user", Some(""))], rate, 1.0),
        (&[("group", Some("g"))], rate, 1.0),
        (&[("ip", Some("a.host"))], "connection_creation_rate", 1.0),
        (&[("ip", None), ("user", None)], "connection_creation_rate", 1.0),
    ] {
        let refused = alter(&mut cluster, entity, &[(key, Some(value))]);
        assert_eq!(refused, (invalid, 0), "{entity:?} {key} {value}");
    }
    assert_eq!(alter(&mut cluster, &anna, &[(rate, None)]), (none, 1));
    assert_eq!(cluster.image.client_quotas.len(), 2);
}

#[test]
fn scram_credentials_are_validated_stored_and_deleted() {
    let mut cluster = Cluster::empty(false, &[]);
    let upsert = |name: &str, mechanism, iterations| ScramCredentialUpsertion {
        name: name.into(),
        mechanism,
        iterations,
        salt: vec![1; 9].into(),
        salted_password: vec![7; 32].into(),
        ..Default::default()
    };
    let delete = |name: &str, mechanism| ScramCredentialDeletion {
        name: name.into(),
        mechanism,
        ..Default::default()
    };
    let mut alter = |deletions, upsertions| {
        let request =
            AlterUserScramCredentialsRequest { deletions, upsertions, ..Default::default() };
        let decision = cluster.decide(Command::AlterUserScramCredentials(request));
        let Reply::AlterUserScramCredentials(response) = decision.reply else { panic!() };
        let codes = response.results.iter().map(|it| (it.user.to_string(), it.error_code));
        let codes: Vec<_> = codes.collect();
        (codes, cluster.image.scram.len())
    };
    let of = |name: &str, code| (name.to_owned(), code);
    use ErrorCode as Code;
    let made = alter(
        vec![delete("nobody", 1)],
        vec![
            upsert("anna", 1, 4096),
            upsert("bob", 2, 4095),
            upsert("carl", 3, 4096),
            upsert("dora", 1, 4096),
            upsert("dora", 2, 4096),
            upsert("eve", 1, 16385),
        ],
    );
    let expected = vec![
        of("anna", Code::NONE),
        of("bob", Code::UNACCEPTABLE_CREDENTIAL),
        of("carl", Code::UNSUPPORTED_SASL_MECHANISM),
        of("dora", Code::DUPLICATE_RESOURCE),
        of("eve", Code::UNACCEPTABLE_CREDENTIAL),
        of("nobody", Code::RESOURCE_NOT_FOUND),
    ];
    assert_eq!(made, (expected, 1));
    let gone = alter(vec![delete("anna", 1)], vec![]);
    assert_eq!(gone, (vec![of("anna", Code::NONE)], 0));
}
