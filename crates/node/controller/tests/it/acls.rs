//! CreateAcls and DeleteAcls.

use crate::cluster::Cluster;
use keld_controller::{Command, Reply};
use keld_security::acl::{Acl, AclFilter, AclOperation, PatternType, Permission, ResourceType};
use keld_types::ErrorCode;
use keld_wire::messages::{CreateAclsRequest, DeleteAclsRequest};

fn acl(name: &str, operation: AclOperation) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        pattern: PatternType::Literal,
        name: name.to_owned(),
        principal: "User:anna".to_owned(),
        host: "*".to_owned(),
        operation,
        permission: Permission::Allow,
    }
}

/// Sends a CreateAcls command for `acls`. Returns the error codes and the number of metadata
/// records generated.
fn create(cluster: &mut Cluster, acls: &[Acl]) -> (Vec<ErrorCode>, usize) {
    let creations = acls.iter().map(Acl::to_creation).collect();
    let request = CreateAclsRequest { creations, ..Default::default() };
    let decision = cluster.decide(Command::CreateAcls(request));
    let Reply::CreateAcls(response) = decision.reply else { panic!() };
    (response.results.iter().map(|result| result.error_code).collect(), decision.records.len())
}

#[test]
fn entries_are_created_once_and_deleted_by_filter() {
    let mut cluster = Cluster::empty(false, &[]);
    let (read, write) = (acl("a", AclOperation::Read), acl("a", AclOperation::Write));
    let nameless = acl("", AclOperation::Read);
    let created = create(&mut cluster, &[read.clone(), nameless, read.clone(), write.clone()]);
    let (none, invalid) = (ErrorCode::NONE, ErrorCode::INVALID_REQUEST);
    assert_eq!(created, (vec![none, invalid, none, none], 2));
    assert_eq!(create(&mut cluster, std::slice::from_ref(&write)), (vec![none], 0));
    assert_eq!(cluster.image.acls.len(), 2);

    let by_name = AclFilter { name: Some("a".to_owned()), ..AclFilter::ALL };
    let by_operation = AclFilter { operation: Some(AclOperation::Read), ..AclFilter::ALL };
    let nothing = AclFilter { name: Some("b".to_owned()), ..AclFilter::ALL };
    let filters = [by_operation, by_name, nothing].iter().map(AclFilter::to_deletion).collect();
    let request = DeleteAclsRequest { filters, ..Default::default() };
    let decision = cluster.decide(Command::DeleteAcls(request));
    let Reply::DeleteAcls(response) = decision.reply else { panic!() };
    let matched: Vec<usize> =
        response.filter_results.iter().map(|result| result.matching_acls.len()).collect();
    assert_eq!((matched, decision.records.len()), (vec![1, 2, 0], 2));
    assert!(cluster.image.acls.is_empty());
}

/// Guards against CVE-2024-27309, in which deleting one ACL of a resource also dropped a deny ACL
/// on it.
#[test]
fn a_denial_stays_when_other_entries_of_its_resource_are_deleted() {
    let mut cluster = Cluster::empty(false, &[]);
    let read = acl("a", AclOperation::Read);
    let denial = Acl { permission: Permission::Deny, ..acl("a", AclOperation::Write) };
    create(&mut cluster, &[read, denial.clone()]);
    let filter = AclFilter { operation: Some(AclOperation::Read), ..AclFilter::ALL };
    let filters = vec![filter.to_deletion()];
    cluster.decide(Command::DeleteAcls(DeleteAclsRequest { filters, ..Default::default() }));
    let left: Vec<Acl> = cluster.image.acls.values().filter_map(Acl::from_record).collect();
    assert_eq!(left, [denial]);
}

#[test]
fn a_filter_without_a_principal_matches_all_beside_one_that_names_a_principal() {
    let anna = acl("a", AclOperation::Read);
    let bob = Acl { principal: "User:bob".to_owned(), ..anna.clone() };
    for (filters, left) in
        [(vec![AclFilter::just(&anna)], 1), (vec![AclFilter::just(&anna), AclFilter::ALL], 0)]
    {
        let mut cluster = Cluster::empty(false, &[]);
        create(&mut cluster, &[anna.clone(), bob.clone()]);
        let filters = filters.iter().map(AclFilter::to_deletion).collect();
        cluster.decide(Command::DeleteAcls(DeleteAclsRequest { filters, ..Default::default() }));
        assert_eq!(cluster.image.acls.len(), left);
    }
}
