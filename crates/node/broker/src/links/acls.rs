//! Copies the source's ACLs for a link's mirrors, groups and transactional ids.
//!
//! `plan` decides which ACLs the link should have; this file applies the difference. ACLs that the
//! link creates are first recorded by fingerprint in `acls.carried`, so any broker can take over, and
//! ACLs created in this cluster are never touched.
//!
//! The order of the steps keeps a failure from granting more than the source does: new denials,
//! new grants, removal of old grants, and removal of old denials only if all else succeeded.

mod open_denials;
mod plan;
mod resource_listing;
mod resource_name_sets;

use super::broker_handles::Shared;
use super::link::Link;
use keld_client::{ClientError, ClusterMetadata};
use keld_config::{CARRIED_ACLS, is_carried_acls, link_option, links_of};
use keld_controller::{Command, Reply};
use keld_metadata::{ClusterImage, ConfigResource};
use keld_security::acl::{Acl, AclFilter, Permission};
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use keld_wire::messages::{CreateAclsRequest, DeleteAclsRequest, IncrementalAlterConfigsRequest};
use plan::{Inputs, Inventory, Plan};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum ACL fingerprints stored in one config value of a cluster link. Each takes 13 bytes,
/// and a value holds at most 32,767 bytes.
const FINGERPRINTS_PER_OPTION: usize = 2_500;
/// The maximum ACLs per CreateAcls or DeleteAcls request. It is limited because the controller
/// compares each deletion with all ACLs of the cluster.
const ACLS_PER_REQUEST: usize = 500;
/// The DELETE operation of IncrementalAlterConfigs.
const DELETE: i8 = 1;

/// Makes sure that the new mirrors `names` are closed to the principals that the source denies.
/// Returns those that must not be created yet, each with the reason.
pub(super) async fn protect(
    shared: &Shared,
    link: &Link,
    metadata: &ClusterMetadata,
    names: BTreeSet<String>,
) -> BTreeMap<String, String> {
    let config = shared.node_context.config();
    // Without an authorizer, no ACL could protect a mirror.
    let Some(authorization) = config.authorization.as_ref().filter(|_| !names.is_empty()) else {
        return BTreeMap::new();
    };
    let withhold_all = |reason: String| {
        let message = format!("cannot check or copy the source's deny ACLs: {reason}");
        names.iter().map(|name| (name.clone(), message.clone())).collect()
    };
    if !link.config.acls.is_empty() {
        return carry(shared, link, metadata).await.map_or_else(withhold_all, |_| BTreeMap::new());
    }

    let at_source = match link.source.admin.describe_acls(&AclFilter::ALL).await {
        Ok(acls) => acls,
        Err(error) if error.is_retriable() => return withhold_all(error.to_string()),
        // A link without `acls` needs no permission to read them.
        Err(_) => return BTreeMap::new(),
    };
    let local = shared.node_context.image().acls.values().filter_map(Acl::from_record).collect();
    let denials = plan::plan(&Inputs {
        config: &link.config,
        at_source: &at_source,
        carried: &BTreeSet::new(),
        local: &BTreeSet::new(),
        inventory: &Inventory { planned: names.clone(), ..Inventory::default() },
    });
    let is_open_by_default = authorization.allow_everyone_if_no_acl_found;
    let open =
        denials.acls.iter().filter(|it| open_denials::is_open(it, &local, is_open_by_default));
    let withheld = open.map(|denial| {
        let message = format!(
            "the source denies {} to read it, and this cluster would allow that; add the denial \
             here, or set the link's `acls` option to copy it",
            denial.principal
        );
        (denial.name.clone(), message)
    });
    withheld.collect()
}

/// Synchronizes a cluster link's ACLs with its source cluster once. An error says which ACLs are
/// missing and why. After the outer one, a denial of a topic may be missing.
///
/// While the source cluster's ACLs cannot be read nothing changes, so clients keep their access in
/// a disaster.
pub(super) async fn carry(
    shared: &Shared,
    link: &Link,
    metadata: &ClusterMetadata,
) -> Result<Result<(), String>, String> {
    if shared.node_context.config().authorization.is_none() {
        return Err("this cluster has no authorizer".to_owned());
    }
    let at_source = match link.source.admin.describe_acls(&AclFilter::ALL).await {
        Ok(acls) => acls,
        Err(ClientError::Api { error, .. }) if error.code == ErrorCode::SECURITY_DISABLED => {
            return Ok(Err("the source has no authorizer".to_owned()));
        }
        Err(error) => return Err(error.to_string()),
    };
    let (inventory, listed) = resource_listing::take(shared, link, metadata, &at_source).await;
    let image = shared.node_context.image();
    let mut ledger = Ledger::read(&image, &link.name);
    let recorded = ledger.fingerprints();
    let here = image.acls.values().filter_map(Acl::from_record);
    let (carried, local) = here.partition(|acl| recorded.contains(&acl.fingerprint()));
    let plan = plan::plan(&Inputs {
        config: &link.config,
        at_source: &at_source,
        carried: &carried,
        local: &local,
        inventory: &inventory,
    });
    apply(shared, &mut ledger, &carried, &plan).await?;
    if plan.omitted > 0 {
        return Ok(Err(format!(
            "a link copies at most {} ACLs, and {} more are needed; narrow its `acls` option or \
             split it into several links",
            plan::ACLS_MAX,
            plan.omitted
        )));
    }
    Ok(listed)
}

/// Creates and deletes ACLs in this cluster until the ACLs that a cluster link owns match `plan`.
/// `carried` holds the ACLs that the link owns before the call.
async fn apply(
    shared: &Shared,
    ledger: &mut Ledger,
    carried: &BTreeSet<Acl>,
    plan: &Plan,
) -> Result<(), String> {
    let is_denial = |acl: &&Acl| acl.permission == Permission::Deny;
    let (new_denials, new_grants): (Vec<_>, Vec<_>) =
        plan.acls.difference(carried).partition(is_denial);
    let (old_denials, old_grants): (Vec<_>, Vec<_>) =
        carried.difference(&plan.acls).partition(is_denial);
    let denied = async {
        ledger.write(shared, carried.union(&plan.acls)).await?;
        create(shared, &new_denials).await
    };
    if let Err(error) = denied.await {
        // Without its denials a grant allows more than it does at the source.
        let is_unsafe = |grant: &&Acl| {
            !plan.acls.contains(grant)
                || new_denials.iter().any(|it| resource_name_sets::overlap(it, grant))
        };
        let grants = carried.iter().filter(|acl| !is_denial(acl));
        delete(shared, &grants.filter(is_unsafe).collect::<Vec<_>>()).await?;
        return Err(error);
    }
    let granted = create(shared, &new_grants).await;
    delete(shared, &old_grants).await?;
    granted?;
    delete(shared, &old_denials).await?;
    ledger.write(shared, plan.acls.iter()).await
}

/// The config entries in which a cluster link records the fingerprints of the ACLs that it created
/// in this cluster.
struct Ledger {
    link: String,
    /// Comma-separated ACL fingerprints by config name. The names omit the prefix that identifies
    /// the cluster link.
    options: BTreeMap<String, String>,
}

impl Ledger {
    fn read(image: &ClusterImage, link: &str) -> Self {
        let all = image.config(&ConfigResource::broker_default());
        let mut options = all.and_then(|all| links_of(all).remove(link)).unwrap_or_default();
        options.retain(|option, _| is_carried_acls(option));
        Self { link: link.to_owned(), options }
    }

    fn fingerprints(&self) -> BTreeSet<String> {
        self.options.values().flat_map(|value| value.split(',')).map(str::to_owned).collect()
    }

    /// Stores the fingerprints of exactly `acls` in the cluster link's config, in one atomic
    /// change. Does nothing if they are stored already.
    async fn write(
        &mut self,
        shared: &Shared,
        acls: impl Iterator<Item = &Acl>,
    ) -> Result<(), String> {
        let mut fingerprints: Vec<String> = acls.map(Acl::fingerprint).collect();
        fingerprints.sort();
        let parts = fingerprints.chunks(FINGERPRINTS_PER_OPTION).enumerate();
        let options: BTreeMap<String, String> = parts
            .map(|(index, part)| match index {
                0 => (CARRIED_ACLS.to_owned(), part.join(",")),
                _ => (format!("{CARRIED_ACLS}.{index}"), part.join(",")),
            })
            .collect();
        if options == self.options {
            return Ok(());
        }
        let names: BTreeSet<&String> = options.keys().chain(self.options.keys()).collect();
        let configs = names.into_iter().map(|name| {
            let value = options.get(name).map(|value| Str::from(value.as_str()));
            AlterableConfig {
                name: link_option(&self.link, name).into(),
                config_operation: if value.is_some() { 0 } else { DELETE },
                value,
                ..AlterableConfig::default()
            }
        });
        let all_brokers = AlterConfigsResource {
            resource_type: ConfigResource::broker_default().resource_type.id(),
            configs: configs.collect(),
            ..AlterConfigsResource::default()
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![all_brokers],
            ..IncrementalAlterConfigsRequest::default()
        };
        match shared.controller.decide(Command::IncrementalAlterConfigs(request)).await {
            Reply::IncrementalAlterConfigs(response) => {
                let mut results = response.responses.iter();
                results.try_for_each(|it| checked(it.error_code, it.error_message.as_ref()))?;
            }
            reply => return Err(refused(&reply)),
        }
        self.options = options;
        Ok(())
    }
}

async fn create(shared: &Shared, acls: &[&Acl]) -> Result<(), String> {
    for acls in acls.chunks(ACLS_PER_REQUEST) {
        let creations = acls.iter().map(|acl| acl.to_creation()).collect();
        let request = CreateAclsRequest { creations, ..CreateAclsRequest::default() };
        match shared.controller.decide(Command::CreateAcls(request)).await {
            Reply::CreateAcls(response) => {
                let mut results = response.results.iter();
                results.try_for_each(|it| checked(it.error_code, it.error_message.as_ref()))?;
            }
            reply => return Err(refused(&reply)),
        }
    }
    Ok(())
}

async fn delete(shared: &Shared, acls: &[&Acl]) -> Result<(), String> {
    for acls in acls.chunks(ACLS_PER_REQUEST) {
        let filters = acls.iter().map(|acl| AclFilter::just(acl).to_deletion()).collect();
        let request = DeleteAclsRequest { filters, ..DeleteAclsRequest::default() };
        match shared.controller.decide(Command::DeleteAcls(request)).await {
            Reply::DeleteAcls(response) => {
                let mut results = response.filter_results.iter();
                results.try_for_each(|it| checked(it.error_code, it.error_message.as_ref()))?;
            }
            reply => return Err(refused(&reply)),
        }
    }
    Ok(())
}

fn checked(code: ErrorCode, message: Option<&Str>) -> Result<(), String> {
    if code.is_none() { Ok(()) } else { Err(error_text(code, message)) }
}

fn refused(reply: &Reply) -> String {
    match reply {
        Reply::Refused(error) => error_text(error.code, error.wire_message().as_ref()),
        _other => "the controller did not respond".to_owned(),
    }
}

fn error_text(code: ErrorCode, message: Option<&Str>) -> String {
    message.map_or_else(|| code.to_string(), ToString::to_string)
}
