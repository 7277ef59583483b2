//! Keeps the tables of a PostgreSQL or Iceberg sink equal to those that a CDC source captures.
//!
//! `ordered` applies the source's transactions whole and in commit order. Without
//! `sink.transactions=true`, `sink_runner` writes each partition on its own. Both use
//! `schema_follower` and `failed_tables`. [`admin`] verifies and repairs a copy for the user.
//!
//! A copied table is in one [`keld_pipes::TableState`]. Several modules report one, and the worst
//! is shown:
//!
//! | state | cause | ends when |
//! |---|---|---|
//! | `Current` | no change is known to be missing | |
//! | `Behind` | the topic does not exist (`input_monitor`) | it is created |
//! | `Copying` | a snapshot is running, or `input_monitor` has requested one because the topic has a gap, was deleted or was recreated | the snapshot ends |
//! | `Failed` | the sink cannot write the table (`failed_tables`) | a retry succeeds, or a later snapshot replaces the rejected records |
//! | `Failed` | records are missing, and no snapshot was requested (`input_monitor`) | the user runs `keld pipe resync`, or accepts the gap |
//! | `Failed` | the sink finds that the table lacks rows or values | the user runs `keld pipe resync` |
//! | `Failed` | its source table is dropped, or has a name that the copy did not get (`schema_follower`) | the user excludes the table, or deletes its topic |
//!
//! This module uses the sources and sinks, so the parts that they use are outside it:
//! `ordered_sink`, `input_tables` and `topic_defects`.

pub mod admin;
pub(crate) mod failed_tables;
pub(crate) mod input_monitor;
pub(crate) mod ordered;
pub(crate) mod schema_follower;
