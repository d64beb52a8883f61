//! Load generator, and comparisons of servers under the same load.
//!
//! ```text
//!  bench run --endpoint HOST:PORT --pid PID --workload put     runs one load, prints a JSON line
//!  bench compare --pintle PATH --etcd PATH [--etcd PATH]       compares servers under load
//!  bench features --pintle PATH --etcd PATH                    times each feature
//!  bench day --pintle PATH --etcd PATH                         measures an ordinary day
//!  bench failover --pintle PATH --etcd PATH                    measures the loss of the leader
//!  bench leases --pintle PATH --etcd PATH                      counts lost leases
//!  bench bounded --pintle PATH                                 measures while a member is down
//!  bench resume --pintle PATH --etcd PATH                      measures watchers that are behind
//!  bench steady --pintle PATH --etcd PATH                      measures puts beside other work
//!  bench return --pintle PATH --etcd PATH                      measures a member that returns
//!  bench scale --pintle PATH --etcd PATH                       measures a member with many keys
//!  bench large --pintle PATH --etcd PATH                       measures a store of gigabytes
//!  bench runaway --pintle PATH --etcd PATH                     measures beside a runaway client
//!  bench backups --pintle PATH                                 measures backups and a restore
//!  bench learners --pintle PATH                                measures the cost of learners
//!  bench console --pintle PATH                                 measures the web console
//!  bench limits --pintle PATH --etcd PATH                      measures memory in containers
//!  bench page --pintle PATH --etcd PATH                        writes the page of benchmarks
//!
//!  compare --starts--> server <--h2-- load (one thread, closed loop) --> histogram, counts
//!                        ^                                                    |
//!                        '---- /proc/PID: CPU time, resident memory ----------'--> Report
//! ```
//!
//! The generator uses a minimal gRPC client on top of `h2`, and an HTTP/1 client for the v2 API, so
//! that it needs less CPU time than the server. The CPU time of the server is read from `/proc`.
//! Compare the CPU time per request: unlike the throughput, it hardly depends on other activity of
//! the machine.
//!
//! Invariants:
//!
//! - Each slot of a load has exactly one request in flight.
//! - Nothing is recorded during the warm-up.
//! - A comparison stops, by process id, every server that it has started.
//!
//! This program does not depend on how a server is implemented.
//!
//! Files in reading order: `options`, `arguments`, `grpc`, `requests`, `fill`, `auth`, `load`,
//! `streams`, `http1`, `v2`, `process`, `report`, `relay`, `machines`, `server`, `neighbours`,
//! `compare`, `table`, `calls`, `failover`, `lease_client`, `leases`, `bounded`, `event_counter`,
//! `catch_up`, `paced`, `steady`, `scale`, `returning`, `figures`, `large`, `learners`, `runaway`,
//! `backups`, `console`, `limits`, `day`, `features`, `baseline`, `page`.

mod arguments;
mod auth;
mod backups;
mod baseline;
mod bounded;
mod calls;
mod catch_up;
mod compare;
mod console;
mod day;
mod event_counter;
mod failover;
mod features;
mod figures;
mod fill;
mod grpc;
mod http1;
mod large;
mod learners;
mod lease_client;
mod leases;
mod limits;
mod load;
mod machines;
mod neighbours;
mod options;
mod paced;
mod page;
mod process;
mod relay;
mod report;
mod requests;
mod returning;
mod runaway;
mod scale;
mod server;
mod steady;
mod streams;
mod table;
#[cfg(test)]
mod tests;
mod v2;

use std::process::ExitCode;

use options::Command;

fn main() -> ExitCode {
    match arguments::parse(lexopt::Parser::from_env()).and_then(execute) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn execute(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Help => print(options::HELP),
        Command::Neighbour => neighbours::run()?,
        Command::Run(options) => print(&format!("{}\n", load::run(&options)?.json())),
        Command::Compare(options) => print(&compare::compare(&options)?),
        Command::CatchUp(options) => print(&catch_up::catch_up(&options)?),
        Command::Bounded(options) => bounded::bounded(&options, &print)?,
        Command::Large(options) => large::large(&options, &print)?,
        Command::Limits(options) => limits::limits(&options, &print)?,
        Command::Page(options) => page::page(&options, &print)?,
        Command::Leases(options) => leases::leases(&options, &print)?,
        Command::Runaway(options) => runaway::runaway(&options, &print)?,
        Command::Steady(options) => print(&steady::steady(&options)?),
        Command::Features(options) => print(&features::features(&options)?),
        Command::Day(options) => print(&day::day(&options)?),
        Command::Console(options) => print(&console::console(&options)?),
        Command::Learners(options) => print(&learners::learners(&options)?),
        Command::Backups(options) => print(&backups::backups(&options)?),
        Command::Scale(options) => print(&scale::scale(&options)?),
        Command::Return(options) => print(&returning::return_to_cluster(&options)?),
        Command::Failover(options) => print(&failover::failover(&options)?),
    }
    Ok(())
}

#[expect(clippy::print_stdout, reason = "printing the result is the purpose of the program")]
fn print(text: &str) {
    print!("{text}");
}
