//! Installs what the suites need beforehand, so that the tests do not wait for downloads.
//!
//! `keld-test-setup kafka` only gets the Apache Kafka and Kafka Streams that `cargo xtask bench` measures,
//! `keld-test-setup connectors` only the MirrorMaker and Debezium,
//! `keld-test-setup guard` only what `cargo xtask guard` counts instructions with.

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
        _ => anyhow::bail!("{words:?}: nothing, kafka, connectors or guard"),
    }
}
