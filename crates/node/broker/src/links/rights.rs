//! Carries rights of the source's users along, where the link is to: an entry that is there comes, and
//! one that came by the link goes when it goes there. What was made here is never touched.
//!
//! Which entries came is noted in an option of the link, by their fingerprints, before they are made:
//! who looks after topics next goes on with it. Rights on the cluster itself are about the source's own
//! operators, and stay there.

use super::link::Link;
use super::shared::Shared;
use super::source::Source;
use keld_config::link_option;
use keld_controller::{Command, Reply};
use keld_links::Choice;
use keld_metadata::ConfigResource;
use keld_security::acl::{Acl, AclFilter, PatternType, ResourceType, WILDCARD};
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use keld_wire::messages::{CreateAclsRequest, DeleteAclsRequest, IncrementalAlterConfigsRequest};
use std::collections::BTreeSet;

/// The option that notes what came.
const CARRIED: &str = "acls.carried";
/// How many it can note: a value has 32,767 bytes at most.
const CARRIED_MAX: usize = 2_500;

/// What is to be done.
#[derive(PartialEq, Eq, Debug)]
struct Change {
    create: Vec<Acl>,
    delete: Vec<Acl>,
    /// What will have come by the link.
    carried: BTreeSet<String>,
}

/// Makes the rights here what the link is to have of those at the source. An error says in words why
/// not.
pub(super) async fn carry(shared: &Shared, link: &Link, source: &Source) -> Result<(), String> {
    if shared.facts.config().authorization.is_none() {
        return Err("this cluster has no authorizer".to_owned());
    }
    let there = source.admin.describe_acls(&AclFilter::ALL).await.map_err(|it| it.to_string())?;
    let image = shared.facts.image();
    let here = image.acls.values().filter_map(Acl::from_record).collect();
    let before: BTreeSet<String> = image
        .config(&ConfigResource::broker_default())
        .and_then(|options| options.get(&link_option(&link.name, CARRIED)))
        .map(|noted| noted.split(',').filter(|it| !it.is_empty()).map(str::to_owned).collect())
        .unwrap_or_default();
    let whose = Choice::new(&link.config.acls, &[]);
    let chosen = there.into_iter().filter(|acl| whose.has(&acl.principal));
    let wanted: BTreeSet<Acl> =
        chosen.filter_map(|acl| mirrored(acl, &link.config.prefix)).collect();
    let count = wanted.len();
    let change = change(wanted, &here, &before);
    let mut noted = before;
    if !change.create.is_empty() {
        noted.extend(change.carried.iter().cloned());
        note(shared, link, &noted).await?;
        create(shared, &change.create).await?;
    }
    if !change.delete.is_empty() {
        delete(shared, &change.delete).await?;
    }
    if change.carried != noted {
        note(shared, link, &change.carried).await?;
    }
    if change.carried.len() >= CARRIED_MAX {
        return Err(format!(
            "a link notes {CARRIED_MAX} entries at most, and the source has {count}"
        ));
    }
    Ok(())
}

/// An entry as it is here; `None` if it stays at the source. With a prefix only topics have another
/// name, and groups and producers are not those of the source.
fn mirrored(acl: Acl, prefix: &str) -> Option<Acl> {
    match acl.resource_type {
        ResourceType::Topic if prefix.is_empty() => Some(acl),
        ResourceType::Topic if acl.pattern == PatternType::Literal && acl.name == WILDCARD => {
            Some(Acl { pattern: PatternType::Prefixed, name: prefix.to_owned(), ..acl })
        }
        ResourceType::Topic => Some(Acl { name: format!("{prefix}{}", acl.name), ..acl }),
        ResourceType::Group | ResourceType::TransactionalId => {
            Some(acl).filter(|_| prefix.is_empty())
        }
        ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => None,
    }
}

fn change(wanted: BTreeSet<Acl>, here: &BTreeSet<Acl>, before: &BTreeSet<String>) -> Change {
    let came = |acl: &Acl| before.contains(&acl.fingerprint());
    let delete = here.difference(&wanted).filter(|acl| came(acl)).cloned().collect();
    let mut carried = BTreeSet::new();
    let mut create = Vec::new();
    for acl in wanted {
        let is_here = here.contains(&acl);
        if carried.len() >= CARRIED_MAX || (is_here && !came(&acl)) {
            continue;
        }
        carried.insert(acl.fingerprint());
        if !is_here {
            create.push(acl);
        }
    }
    Change { create, delete, carried }
}

async fn note(shared: &Shared, link: &Link, carried: &BTreeSet<String>) -> Result<(), String> {
    let value = carried.iter().map(String::as_str).collect::<Vec<_>>().join(",");
    let option = AlterableConfig {
        name: link_option(&link.name, CARRIED).into(),
        value: Some(Str::from(value)),
        ..AlterableConfig::default()
    };
    let all_brokers = AlterConfigsResource {
        resource_type: ConfigResource::broker_default().resource_type.id(),
        configs: vec![option],
        ..AlterConfigsResource::default()
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![all_brokers],
        ..IncrementalAlterConfigsRequest::default()
    };
    match shared.controller.decide(Command::IncrementalAlterConfigs(request)).await {
        Reply::IncrementalAlterConfigs(response) => response
            .responses
            .iter()
            .try_for_each(|it| checked(it.error_code, it.error_message.as_ref())),
        reply => Err(refused(&reply)),
    }
}

async fn create(shared: &Shared, acls: &[Acl]) -> Result<(), String> {
    let creations = acls.iter().map(Acl::to_creation).collect();
    let request = CreateAclsRequest { creations, ..CreateAclsRequest::default() };
    match shared.controller.decide(Command::CreateAcls(request)).await {
        Reply::CreateAcls(response) => {
            let mut results = response.results.iter();
            results.try_for_each(|it| checked(it.error_code, it.error_message.as_ref()))
        }
        reply => Err(refused(&reply)),
    }
}

async fn delete(shared: &Shared, acls: &[Acl]) -> Result<(), String> {
    let filters = acls.iter().map(|acl| AclFilter::just(acl).to_deletion()).collect();
    let request = DeleteAclsRequest { filters, ..DeleteAclsRequest::default() };
    match shared.controller.decide(Command::DeleteAcls(request)).await {
        Reply::DeleteAcls(response) => {
            let mut results = response.filter_results.iter();
            results.try_for_each(|it| checked(it.error_code, it.error_message.as_ref()))
        }
        reply => Err(refused(&reply)),
    }
}

fn checked(code: ErrorCode, message: Option<&Str>) -> Result<(), String> {
    if code.is_none() { Ok(()) } else { Err(super::topics::words(code, message)) }
}

fn refused(reply: &Reply) -> String {
    match reply {
        Reply::Refused(error) => super::topics::words(error.code, error.wire_message().as_ref()),
        _other => "the controller does not answer".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_security::acl::{AclOperation, Permission};

    fn acl(resource_type: ResourceType, name: &str) -> Acl {
        Acl {
            resource_type,
            pattern: PatternType::Literal,
            name: name.to_owned(),
            principal: "User:anna".to_owned(),
            host: WILDCARD.to_owned(),
            operation: AclOperation::Read,
            permission: Permission::Allow,
        }
    }

    #[test]
    fn what_came_goes_and_what_was_made_here_stays() {
        let [a, b, c] = ["a", "b", "c"].map(|name| acl(ResourceType::Topic, name));
        let set = |acls: &[&Acl]| acls.iter().map(|acl| (*acl).clone()).collect::<BTreeSet<_>>();
        let noted =
            |acls: &[&Acl]| acls.iter().map(|acl| acl.fingerprint()).collect::<BTreeSet<_>>();
        // `b` is here already, and not by the link.
        let first = change(set(&[&a, &b]), &set(&[&b]), &BTreeSet::new());
        assert_eq!((first.create, first.delete), (vec![a.clone()], vec![]));
        assert_eq!(first.carried, noted(&[&a]));
        // Both go there; `c` was made here meanwhile.
        let last = change(set(&[]), &set(&[&a, &b, &c]), &first.carried);
        assert_eq!((last.create, last.delete), (vec![], vec![a.clone()]));
        assert_eq!(last.carried, BTreeSet::new());
    }

    #[test]
    fn names_are_those_of_the_mirrors_and_the_cluster_s_own_rights_stay() {
        let named = |acl: Acl, prefix| mirrored(acl, prefix).map(|acl| (acl.pattern, acl.name));
        let topic = |name| acl(ResourceType::Topic, name);
        let of = |pattern, name: &str| Some((pattern, name.to_owned()));
        assert_eq!(named(topic("a"), ""), of(PatternType::Literal, "a"));
        assert_eq!(named(topic("a"), "w."), of(PatternType::Literal, "w.a"));
        assert_eq!(named(topic("*"), "w."), of(PatternType::Prefixed, "w."));
        assert_eq!(named(acl(ResourceType::Group, "g"), ""), of(PatternType::Literal, "g"));
        assert_eq!(named(acl(ResourceType::Group, "g"), "w."), None);
        assert_eq!(named(acl(ResourceType::Cluster, "kafka-cluster"), ""), None);
    }
}
