//! A whole node in the simulator, and a client that speaks the protocol to it.

mod audit;
mod brokers;
mod cleaner;
mod cluster;
mod combined;
mod consumer_groups;
mod damage;
mod data_path;
mod disks;
mod frames;
mod groups;
mod leaks;
mod producer;
mod quorum;
mod quotas;
mod read_errors;
mod real;
mod rights;
mod schemas;
mod shares;
mod simulation;
mod slow;
mod slow_disk;
mod support;
mod transactions;
mod upkeep;
