//! Predicts from one node's configuration whether the authorizer will reject the other nodes.
//!
//! It assumes that all nodes have the same security settings, as they usually do.

use keld_config::{ClientAuth, ConnectionProtection, ListenerName, NodeConfig, Properties};
use keld_config::{Secret, StoreOptions};
use keld_security::certificate::Certificate;
use keld_security::jaas::file::{JAAS_PROPERTY, JaasSections, JvmProperties, jvm_path};
use keld_security::jaas::{Login, LoginModule};
use keld_security::kerberos::{KerberosLogin, ShortNameRules};
use keld_security::principal_mapping::MappingRules;
use keld_security::{jks, pem, pkcs12};
use keld_types::Principal;

use super::rules::Finding;
use crate::input_files;
use crate::severity::Severity;
use crate::shared_arguments::joined;
use crate::text_formatting::properties_value;

/// Reports each inter-broker or controller listener on which the nodes' own principal is not a
/// super user. `given` holds the raw properties from which `config` was parsed.
pub(super) fn findings(config: &NodeConfig, given: &Properties) -> Vec<Finding> {
    let Some(authorization) = &config.authorization else { return Vec::new() };
    let controllers = config.quorum.voters.len().max(config.quorum.bootstrap_servers.len());
    if controllers <= 1 && config.roles.broker && config.roles.controller {
        // The file shows no other node.
        return Vec::new();
    }
    // A controller has no ACLs until the quorum has formed, so only `super.users` can admit its
    // peers. Brokers can also be admitted by an ACL, which a file does not show.
    let of_brokers = (!authorization.allow_everyone_if_no_acl_found).then_some(Severity::Warning);
    let of_controllers = if controllers > 1 { Some(Severity::Critical) } else { of_brokers };
    let inter_broker = config.roles.broker.then_some(&config.inter_broker_listener_name);
    let listeners = [
        (
            config.controller_listener_names.first(),
            &config.protection.to_controllers,
            of_controllers,
        ),
        (inter_broker, &config.protection.to_brokers, of_brokers),
    ];
    let mut findings = Vec::new();
    let mut super_users = authorization.super_users.clone();
    for (listener, protection, level) in listeners {
        let (Some(listener), Some(level)) = (listener, level) else { continue };
        let (level, may) = match principal(given, listener, protection) {
            Some(principal) if super_users.contains(&principal) => continue,
            Some(principal) => {
                let may = format!(
                    "act as a node: the nodes connect as {principal}, so they will reject each other"
                );
                super_users.push(principal);
                (level, may)
            }
            None => {
                let text = "act as a node: the nodes' principal cannot be derived from this file";
                (if super_users.is_empty() { level } else { Severity::Note }, text.to_owned())
            }
        };
        let to = match level {
            Severity::Critical => "super users only",
            _ => "super users and holders of CLUSTER_ACTION only",
        };
        let open = format!("the listener {listener}");
        findings.push(Finding { level, open, to: to.to_owned(), may, remedy: String::new() });
    }
    // One line fixes both listeners.
    let remedy = match super_users == authorization.super_users {
        true => "check that super.users lists the nodes' principal".to_owned(),
        false => format!("super.users={}", properties_value(&joined(&super_users, ";"))),
    };
    findings.into_iter().map(|finding| Finding { remedy: remedy.clone(), ..finding }).collect()
}

/// Returns the principals as which the nodes connect to the controllers and to the brokers. `None`
/// if this node's properties, `given`, do not determine those that it uses itself.
pub fn own_principals(config: &NodeConfig, given: &Properties) -> Option<Vec<Principal>> {
    let protection = &config.protection;
    let listener = config.controller_listener_names.first()?;
    let to_controllers = principal(given, listener, &protection.to_controllers)?;

    // A dedicated controller has no login for the brokers.
    match principal(given, &config.inter_broker_listener_name, &protection.to_brokers) {
        Some(to_brokers) => Some(vec![to_controllers, to_brokers]),
        None => (!config.roles.broker).then(|| vec![to_controllers]),
    }
}

/// Returns the principal as which other nodes authenticate this node when it connects to their
/// `listener`. `None` if the node's configuration properties, `given`, do not determine it.
fn principal(
    given: &Properties,
    listener: &ListenerName,
    protection: &ConnectionProtection,
) -> Option<Principal> {
    let rules = |name: &str| {
        let prefix = format!("listener.name.{}.", listener.as_str().to_lowercase());
        let names = [format!("{prefix}gssapi.{name}"), format!("{prefix}{name}"), name.to_owned()];
        names.iter().find_map(|name| given.get(name)).unwrap_or("DEFAULT")
    };
    let user = if protection.protocol.has_login() {
        let own = protection.login.as_ref().map(|login| login.reveal().to_owned());
        let entry = own.or_else(|| jaas_file_entry(listener, &protection.mechanism))?;
        let login = Login::parse(&entry).ok()?;
        match KerberosLogin::new(&login) {
            Ok(kerberos) => {
                let principal = &kerberos.keytab()?.principal;
                let rules = rules("sasl.kerberos.principal.to.local.rules").split(',');
                let rules: Vec<String> = rules.map(|rule| rule.trim().to_owned()).collect();
                // The nodes' own realm is taken to be the default realm.
                let (_, realm) = principal.split_once('@')?;
                ShortNameRules::parse(&rules, realm).ok()?.apply(principal).ok()?
            }
            Err(_) => login.option("username")?.to_owned(),
        }
    } else if protection.protocol.has_tls() && protection.ssl.client_auth != ClientAuth::None {
        let subject = subject(&protection.ssl.keystore)?;
        MappingRules::parse(rules("ssl.principal.mapping.rules")).ok()?.apply(&subject)?
    } else {
        return Some(Principal::anonymous());
    };
    Some(Principal::new("User", user))
}

/// Returns the JAAS entry that a node would use for `listener` and `mechanism`, from the JAAS file
/// that `KAFKA_OPTS` names.
fn jaas_file_entry(listener: &ListenerName, mechanism: &str) -> Option<String> {
    let (options, home) = (std::env::var("KAFKA_OPTS").ok()?, std::env::var("HOME").ok());
    let sections =
        JaasSections::parse(&input_files::text(jvm_path(&options, JAAS_PROPERTY)?).ok()?);
    let properties = JvmProperties { options: &options, home: home.as_deref() };
    sections
        .server_entry(listener.as_str(), LoginModule::of_mechanism(mechanism), properties)
        .ok()?
}

/// Returns the subject of a keystore's leaf certificate: the one that did not issue any of the
/// others.
fn subject(keystore: &StoreOptions) -> Option<String> {
    let bytes = match (&keystore.certificates, &keystore.location) {
        (Some(inline), _) => inline.reveal().as_bytes().to_vec(),
        (None, Some(secret)) if secret.is_dir() => std::fs::read(secret.join("tls.crt")).ok()?,
        (None, location) => std::fs::read(location.as_ref()?).ok()?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let chain = if pem::is_pem(&text) {
        pem::certificates(&text).ok()?
    } else {
        let password = keystore.password.as_ref().map_or("", Secret::reveal);
        let key_password = keystore.key_password.as_ref().map(Secret::reveal);
        let store = match bytes.starts_with(&jks::MAGIC) {
            true => jks::read(&bytes, Some(password), key_password),
            false => pkcs12::read(&bytes, password, key_password),
        };
        store.ok()?.certificates
    };
    let chain: Vec<Certificate<'_>> =
        chain.iter().filter_map(|it| Certificate::parse(it)).collect();
    let is_leaf = |own: &&Certificate<'_>| {
        !chain.iter().any(|other| other.subject() != own.subject() && other.names_as_issuer(own))
    };
    chain.iter().find(is_leaf).map(Certificate::subject)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: &str = "process.roles=broker,controller\nnode.id=1\nlog.dirs=/data\n\
        controller.quorum.voters=1@a:2,2@b:2,3@c:2\ncontroller.listener.names=CONTROLLER\n\
        listeners=INNER://localhost:1,CONTROLLER://localhost:2\ninter.broker.listener.name=INNER\n\
        listener.security.protocol.map=INNER:PLAINTEXT,CONTROLLER:PLAINTEXT\nsuper.users=User:admin\n\
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";

    #[test]
    fn node_principals_missing_from_super_users_are_reported_with_the_fix() {
        use Severity::{Critical, Note, Warning};
        let anonymous = "super.users=User:admin;User:ANONYMOUS";
        let kerberos = format!(
            "{anonymous}\nlistener.security.protocol.map=INNER:SASL_SSL,CONTROLLER:PLAINTEXT\n\
             listener.name.inner.gssapi.sasl.jaas.config=Krb5LoginModule required useKeyTab=true \
             keyTab=k principal=\"kafka/a@HOME\";"
        );
        let certificate = "listener.security.protocol.map=INNER:SSL,CONTROLLER:SSL\n\
                           ssl.client.auth=required\nssl.keystore.location=/absent.pem";
        let check = "check that super.users lists the nodes' principal";
        for (more, expected) in [
            ("", vec![(Critical, anonymous)]),
            ("allow.everyone.if.no.acl.found=true", vec![(Critical, anonymous)]),
            (anonymous, vec![]),
            (
                r"super.users=User:O=Acme\\, Inc.",
                vec![(Critical, r"super.users=User:O=Acme\\, Inc.;User:ANONYMOUS")],
            ),
            ("controller.quorum.voters=1@localhost:2", vec![]),
            (&kerberos, vec![(Warning, "super.users=User:admin;User:ANONYMOUS;User:kafka")]),
            (certificate, vec![(Note, check), (Note, check)]),
        ] {
            let given = Properties::parse(&format!("{NODE}{more}")).expect("syntax");
            let found = findings(&NodeConfig::from_properties(&given).expect("valid"), &given);
            let found: Vec<_> = found.iter().map(|it| (it.level, &*it.remedy)).collect();
            assert_eq!(found, expected, "{more}");
        }
    }
}
