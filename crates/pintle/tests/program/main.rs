//! Tests that run the program.

mod cli;
mod own_name;
mod stuck_log;
