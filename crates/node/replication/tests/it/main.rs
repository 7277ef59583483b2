//! Tests of replication between the replicas of one partition, using the scenarios in
//! `scenarios/*.txt` and random sequences of events.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod cluster;
mod random_histories;
mod scenario;
