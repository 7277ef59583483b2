//! Installs the suites' dependencies in advance, so that tests do not wait for downloads.
//!
//! An argument selects a subset: `kafka` installs Apache Kafka and Kafka Streams for
//! `cargo xtask bench`, `connectors` installs MirrorMaker and Debezium, and `guard` installs
//! Valgrind for `cargo xtask guard`.

fn main() -> anyhow::Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => keld_testkit::setup::all(),
        ["kafka"] => keld_testkit::setup::programs().map(drop),
        ["connectors"] => {
            keld_testkit::setup::connector_jars()?;
            keld_testkit::setup::debezium_jars().map(drop)
        }
        ["guard"] => keld_testkit::setup::valgrind().map(drop),
        _ => {
            anyhow::bail!("unknown arguments {words:?}: expected kafka, connectors, guard or none")
        }
    }
}
