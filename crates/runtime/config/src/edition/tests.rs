//! Tests of a node's edition, and of rewriting files.

use std::collections::BTreeMap;

use super::*;
use crate::{BrokerLayers, NodeConfig, Properties};

const NODE: &str = "process.roles=broker,controller\nnode.id=1\n\
    listeners=SASL_PLAINTEXT://localhost:1,CONTROLLER://localhost:2\n\
    listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n\
    inter.broker.listener.name=SASL_PLAINTEXT\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
    sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
    controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:2\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";

fn properties(more: &str) -> Properties {
    Properties::parse(&format!("{NODE}{more}")).unwrap()
}

fn node(more: &str) -> NodeConfig {
    NodeConfig::from_properties(&properties(more)).unwrap()
}

#[test]
fn a_nodes_edition_means_its_switches_and_each_explicit_one_wins() {
    let lines = |value: fn(&Switch) -> &str| -> String {
        switches(Unit::Node).map(|it| [it.name, "=", value(it), "\n"].concat()).collect()
    };
    let all_on = lines(|it| it.value);
    assert_eq!(node(""), node(&lines(|it| it.usual)));
    assert_eq!(node(""), node("keld.edition=4"));
    assert_eq!(node("keld.edition=5"), node(&all_on));

    for Switch { name, usual, .. } in switches(Unit::Node) {
        let explicit = node(&format!("keld.edition=5\n{name}={usual}"));
        assert_eq!(explicit, node(&format!("{all_on}{name}={usual}")), "{name}");
        assert_ne!(explicit, node("keld.edition=5"), "{name}");
    }
}

#[test]
fn a_dynamic_option_wins_over_the_edition() {
    let layers = BrokerLayers::new(properties("keld.edition=5"));
    assert_eq!(layers.effective().get("keld.topic.delete.grace.ms"), Some("86400000"));

    let dynamic = BTreeMap::from([("keld.topic.delete.grace.ms".to_owned(), "7".to_owned())]);
    let config = layers.with_dynamic(&dynamic, &BTreeMap::new()).node_config().unwrap();
    assert_eq!(config, node("keld.edition=5\nkeld.topic.delete.grace.ms=7"));
}

/// A package upgrade replaces an unedited sample, so it must set no more than that of release 0.4.
#[test]
fn the_sample_keeps_its_meaning() {
    let sample = include_str!("../../../../../config/server.properties");
    let sample = Properties::parse(sample).unwrap();
    assert_eq!(UserSettings::of_node(sample.as_map()).unwrap().added().len(), 6);
}

#[test]
fn an_unknown_edition_is_an_error() {
    for text in ["6", "latest", "", "0.5", "5 # newest"] {
        let error = NodeConfig::from_properties(&properties(&format!("keld.edition={text}")));
        assert!(error.unwrap_err().to_string().contains("choose 3, 4 or 5"), "{text}");
    }
}

#[test]
fn a_rewritten_file_means_the_same() {
    for more in ["", "keld.edition=5", "keld.edition : \\\n 5\nkeld.owner.quotas.enable=false"] {
        for target in [None, Some(Edition::E5)] {
            let rewritten = rewrite(format!("{NODE}{more}").as_bytes(), target).unwrap();
            let after = Properties::read(rewritten.bytes).unwrap();
            assert_eq!(UserSettings::of_node(after.as_map()).unwrap().edition, target);
            assert_eq!(NodeConfig::from_properties(&after).unwrap(), node(more), "{more}");
        }
    }
}

#[test]
fn a_rewritten_file_keeps_its_other_bytes() {
    let file = b"\xef\xbb\xbf# Jos\xe9\r\nedition=4\r\nsource=MySQL\redition=5\r\nto=a\\";
    let expected =
        b"\xef\xbb\xbf# Jos\xe9\r\nlogical.types=true\r\nsource.snapshot.rows=1000000\r\n\
                     source.transactions=true\r\nsource=MySQL\rto=a\\";
    assert_eq!(rewrite(file, None).unwrap().bytes, expected);
    assert!(matches!(rewrite(b"bootstrap.servers=a:1", None), Err(RewriteError::OtherFile)));
}
