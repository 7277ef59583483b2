//! Terminal input and output: streams, tables and progress bars.

pub mod console;
mod escape;
pub mod input;
pub mod output;
pub mod progress;
pub mod receiving;
pub mod sending;
pub mod sharing;
