//! The console: pages in a browser that say what `keld`'s commands say, and the JSON behind them.
//!
//! A call of the API is a verb of the command line, run in this process as the person who asks: `calls`
//! has the table, `door` the way to the brokers, `people` who is there, `access` who may ask at all.
//! `rest` is the API of Confluent's REST proxy, for programs that know that one.
//! Records, passwords and quotas have no such verb, or are more than one answer: `records`, `users`.
//! It all runs on a thread of its own, which begins with the first request: what people look at takes no
//! time from the threads that serve producers and consumers.

mod access;
mod aside;
mod assets;
mod calls;
mod door;
mod http;
mod jobs;
mod people;
mod records;
mod rest;
mod rows;
mod trouble;
mod users;
mod works;

pub use http::{About, Console, routes};
