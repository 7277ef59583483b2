//! Tests of reordered, missing, empty and swapped log directories on a single combined node.

use super::data_path::{fetch, named, partition, values};
use super::support::{Client, World, batch, dir};
use crate::node::StartError;
use keld_env::sim::{SimDisk, SimRandom};
use keld_env::{Disk, Env, FileKind};
use keld_log::{LogDirectory, MetaProperties};
use keld_types::{BrokerId, ClusterId, DirectoryId, ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const TOPICS: [&str; 4] = ["t0", "t1", "t2", "t3"];

/// Starts a node, writes one record to each test topic, stops the node and returns its simulated
/// disk.
fn written(dirs: &[&str], options: &[(&str, &str)]) -> SimDisk {
    let world = World::with_dirs(dirs, options);
    for topic in TOPICS {
        world.create(topic, 1, &[]);
    }
    for topic in TOPICS {
        assert_eq!(write(&world, topic, "first"), ErrorCode::NONE);
    }
    world.stopped()
}

/// Starts a node on `disk`. Its random number generator is seeded so that it generates other ids
/// than earlier starts on this disk did.
fn start(disk: SimDisk, dirs: &[&str], options: &[(&str, &str)]) -> Result<World, StartError> {
    let seed = files(&disk).values().map(|content| content.len() as u64).sum();
    let random = Arc::new(SimRandom::new(seed));
    World::try_in(disk, dirs, options, |env| Env { random, ..env.clone() })
}

fn write(world: &World, topic: &'static str, value: &'static str) -> ErrorCode {
    world.talk(move |env| async move {
        let mut client = Client::connect(&env).await;
        let response = client.call(named(topic, batch(&[value])), 9).await;
        response.responses[0].partition_responses[0].error_code
    })
}

/// The values of all records in a topic, or `None` if it cannot be read.
fn read(world: &World, topic: &'static str) -> Option<Vec<String>> {
    world.talk(move |env| async move {
        let mut client = Client::connect(&env).await;
        let response = client.call(fetch(topic, vec![partition(0, 0)]), 11).await;
        let code = response.responses[0].partitions[0].error_code;
        (code == ErrorCode::NONE).then(|| values(&response, 0, 0))
    })
}

#[track_caller]
fn has_all(world: &World) {
    for topic in TOPICS {
        assert_eq!(read(world, topic), Some(vec!["first".to_owned()]), "{topic}");
    }
}

/// Formats a directory with a new id.
fn format_new(disk: &SimDisk, path: &str, id: u64) {
    let meta = MetaProperties {
        cluster_id: ClusterId::new("qJ8oL0l0RkCkKmSvbSjSZQ"),
        node_id: BrokerId::new(1),
        directory_id: Some(DirectoryId::new(Uuid::from_parts(8, id))),
    };
    LogDirectory::format(disk, Path::new(path), &meta).unwrap();
}

/// Returns the contents of every file on a simulated disk, by path.
fn files(disk: &SimDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let (mut found, mut dirs) = (BTreeMap::new(), vec![dir("/")]);
    while let Some(dir) = dirs.pop() {
        for entry in disk.list(&dir).unwrap() {
            let path = dir.join(&entry.name);
            match entry.kind {
                FileKind::Directory => dirs.push(path),
                _ => drop(found.insert(path.clone(), disk.content(&path).unwrap())),
            }
        }
    }
    found
}

/// Starts a node that is expected to fail, checks that no file on `disk` changed, and returns the
/// startup error.
#[track_caller]
fn refusal(disk: &SimDisk, dirs: &[&str], options: &[(&str, &str)]) -> String {
    let before = files(disk);
    let refused: StartError = match start(disk.clone(), dirs, options) {
        Ok(_) => panic!("the node starts"),
        Err(error) => error,
    };
    assert!(files(disk) == before, "a start that is refused changes nothing");
    refused.to_string()
}

/// The topics stored in a directory.
fn topics_in(disk: &SimDisk, path: &str) -> Vec<&'static str> {
    let entries = disk.list(Path::new(path)).unwrap();
    let lies = |topic: &&str| entries.iter().any(|entry| entry.name == format!("{topic}-0"));
    TOPICS.into_iter().filter(lies).collect()
}

#[test]
fn log_dirs_can_be_reordered() {
    let disk = written(&["/a", "/b"], &[]);
    let world = start(disk, &["/b", "/a"], &[]).unwrap();
    has_all(&world);
    has_all(&start(world.stopped(), &["/a", "/b"], &[]).unwrap());
}

#[test]
fn a_new_disk_can_be_listed_first_in_log_dirs() {
    let disk = written(&["/a"], &[]);
    let why = refusal(&disk, &["/new", "/a"], &[]);
    assert!(why.contains("/new") && why.contains("storage format"), "{why}");
    format_new(&disk, "/new", 1);
    let world = start(disk, &["/new", "/a"], &[]).unwrap();
    has_all(&world);
    world.create("more", 1, &[]);
    assert_eq!(write(&world, "more", "goes to the new disk"), ErrorCode::NONE);
    let world = start(world.stopped(), &["/new", "/a"], &[]).unwrap();
    has_all(&world);
    assert_eq!(read(&world, "more").unwrap(), ["goes to the new disk"]);
}

#[test]
fn a_metadata_log_dir_without_the_existing_metadata_log_is_refused() {
    let disk = written(&["/a", "/b"], &[]);
    format_new(&disk, "/m", 1);
    for place in ["/m", "/b"] {
        let why = refusal(&disk, &["/a", "/b"], &[("metadata.log.dir", place)]);
        assert!(why.contains("set metadata.log.dir=/a"), "{why}");
    }
    has_all(&start(disk, &["/a", "/b"], &[]).unwrap());
}

/// A node must not start a new, empty cluster when its metadata disk is unmounted or no longer
/// configured, because that cluster would not know the existing partitions.
#[test]
fn a_node_with_partitions_refuses_to_start_without_its_metadata_log() {
    let apart = [("metadata.log.dir", "/m")];
    let disk = {
        let disk = SimDisk::new();
        super::support::format(&disk, &["/a", "/b", "/m"]);
        let world = start(disk, &["/a", "/b"], &apart).unwrap();
        for topic in TOPICS {
            world.create(topic, 1, &[]);
            assert_eq!(write(&world, topic, "first"), ErrorCode::NONE);
        }
        world.stopped()
    };
    disk.rename(&dir("/m"), &dir("/away")).unwrap();
    format_new(&disk, "/m", 1);
    let why = refusal(&disk, &["/a", "/b"], &apart);
    assert!(why.contains("Mount the missing disk"), "{why}");
    let why = refusal(&disk, &["/a", "/b"], &[]);
    assert!(why.contains("set metadata.log.dir"), "{why}");
    disk.remove_dir_all(&dir("/m")).unwrap();
    disk.rename(&dir("/away"), &dir("/m")).unwrap();
    has_all(&start(disk, &["/a", "/b"], &apart).unwrap());
}

/// A node that finds two metadata logs, as after an empty cluster was started next to the real one,
/// must not pick the shorter one on its own.
#[test]
fn a_node_with_two_metadata_logs_refuses_to_default_to_the_shorter_one() {
    let disk = written(&["/a"], &[]);
    format_new(&disk, "/b", 1);
    let other = World::new(&[]).stopped();
    for (path, content) in files(&other) {
        let Ok(rest) = path.strip_prefix("/data/__cluster_metadata-0") else { continue };
        let target = dir("/b/__cluster_metadata-0");
        disk.create_dir_all(&target).unwrap();
        disk.replace_file(&target.join(rest), &content).unwrap();
    }
    let why = refusal(&disk, &["/b", "/a"], &[]);
    assert!(why.contains("most likely /a"), "{why}");
    has_all(&start(disk, &["/b", "/a"], &[("metadata.log.dir", "/a")]).unwrap());
}

#[test]
fn partitions_of_a_missing_disk_are_offline_until_it_is_back() {
    let mut disk = written(&["/a", "/b"], &[]);
    let (here, lost) = (topics_in(&disk, "/a"), topics_in(&disk, "/b"));
    assert!(!here.is_empty() && !lost.is_empty());
    let known = disk.content(&dir("/b/meta.properties")).unwrap();
    disk.rename(&dir("/b"), &dir("/away")).unwrap();
    // An empty directory, one with the lost directory's id, and another disk at its path.
    for attempt in 0..3_usize {
        format_new(&disk, "/b", attempt as u64);
        if attempt == 1 {
            disk.replace_file(&dir("/b/meta.properties"), &known).unwrap();
        }
        let world = start(disk, &["/a", "/b"], &[]).unwrap();
        for topic in &here {
            assert_eq!(read(&world, topic), Some(vec!["first".to_owned()]), "{topic}");
        }
        for topic in &lost {
            assert_eq!(read(&world, topic), None, "{topic}, attempt {attempt}");
            assert_ne!(write(&world, topic, "lost"), ErrorCode::NONE, "{topic}");
        }
        let new = ["n0", "n1", "n2"][attempt];
        world.create(new, 1, &[]);
        assert_eq!(write(&world, new, "new"), ErrorCode::NONE, "new topics have their place");
        disk = world.stopped();
        disk.remove_dir_all(&dir("/b")).unwrap();
    }
    disk.rename(&dir("/away"), &dir("/b")).unwrap();
    has_all(&start(disk, &["/a", "/b"], &[]).unwrap());
}

#[test]
fn disks_can_swap_mount_points() {
    let disk = written(&["/a", "/b"], &[]);
    for (from, to) in [("/a", "/away"), ("/b", "/a"), ("/away", "/b")] {
        disk.rename(&dir(from), &dir(to)).unwrap();
    }
    has_all(&start(disk, &["/a", "/b"], &[]).unwrap());
}

#[test]
fn a_partition_that_was_moved_by_hand_is_served() {
    let disk = written(&["/a", "/b"], &[]);
    for topic in topics_in(&disk, "/b") {
        let name = format!("{topic}-0");
        disk.rename(&dir("/b").join(&name), &dir("/a").join(&name)).unwrap();
    }
    // Remove the lost disk from the configuration.
    has_all(&start(disk, &["/a"], &[]).unwrap());
}
