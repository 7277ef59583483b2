//! Tests of parsing pipe configurations.

use super::*;

const WEB: Kind = Kind {
    name: "web",
    about: "Takes events.",
    settings: &[
        Setting {
            name: "listen",
            default: None,
            form: SettingType::Text,
            about: "where to listen.",
        },
        Setting {
            name: "size",
            default: Some("5"),
            form: SettingType::Number(1, 9),
            about: "a size.",
        },
        Setting { name: "header.", default: None, form: SettingType::Secret, about: "a header." },
    ],
};
const KINDS: ConnectorTypes = ConnectorTypes { sources: &[&WEB], sinks: &[&WEB] };

fn parse(text: &str) -> Result<Pipe, String> {
    let lines = text.split('|').filter_map(|line| line.split_once('='));
    let settings = lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    Ok(Pipe::parse("shop", &settings, KINDS)?)
}

#[test]
fn sources_and_sinks_are_parsed_with_their_defaults() {
    let pipe = parse("source=web|source.listen=a:1|step.10=key .b|step.9=filter .a|nodes=1, 2");
    let pipe = pipe.expect("valid");
    let PipeDirection::In { options, to, .. } = &pipe.way else { panic!("inwards") };
    assert_eq!((options.text("listen"), options.number("size"), &**to), ("a:1", 5, TO));
    assert_eq!((&*pipe.errors, &pipe.nodes[..]), ("shop-errors", &[1, 2][..]));
    let steps: Vec<&str> = pipe.steps.iter().map(|step| &*step.text).collect();
    assert_eq!(steps, ["filter .a", "key .b"]);
    let pipe = parse("from=a, b|sink=web|sink.listen=x|sink.header.Authorization=Bearer 5");
    let pipe = pipe.expect("valid");
    let PipeDirection::Out { from, options, .. } = &pipe.way else { panic!("outwards") };
    assert_eq!(from, &["a", "b"]);
    assert_eq!(options.all("header.").collect::<Vec<_>>(), [("Authorization", "Bearer 5")]);
    assert_eq!(pipe.shown()["sink.header.Authorization"], HIDDEN);
}

#[test]
fn enumerated_values_are_case_insensitive() {
    assert_eq!(parse("source=WEB|source.listen=a").expect("valid").kind().name, "web");
    let forms = [SettingType::Word(&["true", "false"]), SettingType::Text];
    assert_eq!(forms.map(|form| form.spelled("False")), ["false", "False"]);
}

#[test]
fn the_class_is_known_before_transforms_unless_one_may_change_it() {
    let classes = Classes::default();
    for (more, expected) in [
        ("step.1=remove .a", Some("debug")),
        ("class=critical", Some("critical")),
        ("step.1=class critical if .a", None),
    ] {
        let pipe = parse(&format!("source=web|source.listen=a|{more}")).expect("valid");
        let class = pipe.class_before_steps(&classes, "FINEST");
        assert_eq!(class.map(|class| &*class.name), expected, "{more}");
    }
}

#[test]
fn invalid_configurations_are_rejected_with_a_correction() {
    for (text, reason) in [
        ("", "needs source= (web) or sink= (web)"),
        ("source=web|sink=web", "not both"),
        ("source=wbe", "did you mean web?"),
        ("source=kafka", "choose from web"),
        ("source=web", "source.listen is missing: where to listen."),
        ("source=web|source.listen=a|source.sice=5", "did you mean source.size?"),
        (
            "source=web|source.listen=a|source.size=10",
            "source.size=10 must be a number from 1 to 9",
        ),
        ("source=web|source.listen=a|from=b", "setting from does not apply"),
        ("source=web|source.listen=a|too=b", "did you mean to?"),
        ("source=web|source.listen=a|to=a b", "to=a b: "),
        ("source=web|source.listen=a|to=__consumer_offsets", "are internal"),
        ("source=web|source.listen=a|step.1=fliter", "step.1: unknown transform"),
        ("source=web|source.listen=a|step.a=filter .a", "write step.1"),
        ("source=web|source.listen=a|step.1=route __x", "route=__x"),
        ("source=web|source.listen=a|nodes=one", "one is not a node ID"),
        ("source=web|source.listen=a|memory.bytes=5", "at least 65536"),
        ("source=web|source.listen=a|enrich.bytes.max=5", "at least 65536"),
        ("source=web|source.listen=a|step.1=enrich __x by .a as .b", "enrich=__x"),
        ("source=web|source.listen=a|step.1=convert a|step.2=key .a", "make it the last step"),
        ("sink=web|sink.listen=a|from=a|step.1=convert a", "is for pipes with a source"),
        ("sink=web|sink.listen=a", "needs topics"),
    ] {
        let refused = parse(text).expect_err(text);
        assert!(refused.contains(reason), "{text}: {refused}");
    }
    let refused = Pipe::parse("a/b", &BTreeMap::new(), KINDS).expect_err("a name").to_string();
    assert!(refused.contains("invalid pipe name"), "{refused}");
    let pipe = parse("source=web|source.listen=a|class=urgent").expect("valid");
    let refused = pipe.check_classes(&Classes::default()).expect_err("no such class");
    assert_eq!(refused.to_string(), "unknown class urgent: choose from critical, normal, debug");
}
