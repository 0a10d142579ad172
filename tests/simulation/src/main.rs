//! Runs seeds of the simulation. A failing seed is reported with the command line that reproduces it.

/// Prints a line, and exits if nobody reads the output any more, as behind `| head`.
macro_rules! line {
    ($($what:tt)+) => {
        if std::io::Write::write_fmt(&mut std::io::stdout(), format_args!("{}\n", format_args!($($what)+))).is_err() {
            std::process::exit(1);
        }
    };
}

mod arguments;
mod large_run;
mod planted;
mod report;
mod run;

use std::process::ExitCode;

use clap::Parser;

use arguments::{Arguments, Scenario};

/// The C library's allocator takes over a quarter of a seed's time.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(problem) = arguments.problem() {
        line!("{problem}");
        return ExitCode::from(2);
    }
    if arguments.scenario == Scenario::Large {
        return large_run::run(&arguments.large, arguments.seeds().start);
    }
    if arguments.planted {
        return planted::find_all(&arguments);
    }
    if arguments.minimise {
        return run::minimise(&arguments);
    }
    let mut reports = run::run_all(&arguments, arguments.seeds());
    reports.sort_by_key(|report| report.seed);
    report::print_end(&arguments, &reports)
}
