//! Rule 3: compares the outputs of pipes, views, mirrors and CDC with their sources.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

use super::check_logs;
use crate::model::{Derived, KEYS, Kind, Model, Observed};
use crate::world::World;

/// Checks every copy. `records` has the content of the pipes' output topics.
pub(super) fn check(world: &mut World, model: &mut Model, records: &[Observed]) -> Result<()> {
    let of_topics = model.topics.iter_mut().map(|(name, topic)| (name, &mut topic.copies));
    for (source, copies) in of_topics.chain(&mut model.waiting) {
        for copy in copies {
            match copy.kind {
                Kind::Pipe => check_pipe(copy, records)?,
                Kind::Table => check_table(world, copy)?,
                Kind::View => check_view(world, copy)?,
                Kind::Mirror => check_mirror(world, source, copy)?,
            }
        }
    }
    model.columns.as_ref().map_or(Ok(()), |columns| check_cdc(world, columns))
}

fn check_pipe(copy: &mut Derived, records: &[Observed]) -> Result<()> {
    let own = records.iter().filter(|record| record.topic == copy.name);
    let own: Vec<Observed> = own.map(|it| Observed { offset: None, ..it.clone() }).collect();
    check_logs(&copy.name, &mut copy.partitions, &own)
}

fn check_table(world: &mut World, copy: &Derived) -> Result<()> {
    let name = &copy.name;
    let text = world.database()?.sql("copy", &format!("SELECT record_key, n FROM {name}"))?;
    let mut rows: BTreeMap<&str, &str> = text.lines().filter_map(|it| it.split_once('|')).collect();

    for (partition, log) in copy.partitions.iter().enumerate() {
        for number in 0..KEYS {
            let key = format!("k{partition}-{number}");
            let actual = rows.remove(key.as_str()).map(str::parse).transpose()?;
            let expected = log.newest(number);
            ensure!(
                expected.contains(&actual),
                "{name} has {actual:?} for {key}, not {expected:?}"
            );
        }
    }
    ensure!(rows.is_empty(), "{name} has the extra rows {rows:?}");
    Ok(())
}

fn check_view(world: &World, copy: &Derived) -> Result<()> {
    let name = &copy.name;
    let rows = world.sql(&format!("select records from {name}"))?;
    let count = rows.first().map_or(Some(0), |row| row["records"].as_u64());
    let count = usize::try_from(count.with_context(|| format!("{name} has {rows:?}"))?)?;

    let records = copy.partitions.iter().flat_map(|log| &log.0);
    let expected = records.clone().filter(|record| record.is_required).count()..=records.count();
    ensure!(expected.contains(&count), "{name} counts {count} records, not {expected:?}");
    Ok(())
}

fn check_mirror(world: &mut World, source: &str, copy: &mut Derived) -> Result<()> {
    let mirror = format!("{}.{source}", copy.name);
    let bootstrap = world.second_cluster()?;
    let snapshot = world.clients.read(&bootstrap, &[mirror.as_str()])?;
    ensure!(snapshot.partitions.contains_key(&mirror), "{mirror} does not exist");
    ensure!(!copy.is_following || world.has_mirror(&copy.name)?, "{mirror} is not a mirror");
    check_logs(&mirror, &mut copy.partitions, &snapshot.records)
}

/// Compares the source's columns, because the copy keeps dropped and renamed ones.
fn check_cdc(world: &mut World, columns: &[String]) -> Result<()> {
    let added: String = columns.iter().flat_map(|column| [", ", column]).collect();
    let query = format!("SELECT id, amount{added} FROM items ORDER BY id");
    let database = world.database()?;
    let (source, copy) = (database.sql("shop", &query)?, database.sql("copy", &query)?);
    ensure!(source == copy, "the table `items` has\n{source}but its copy has\n{copy}");
    Ok(())
}
