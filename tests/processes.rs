//! All tests that run real `starling` processes. They are one test binary, so that the harness is compiled once.

#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]
#![allow(clippy::print_stdout, reason = "tests print their seeds and figures")]

mod access;
mod advice;
mod applications;
mod backups;
mod basics;
mod clients;
mod commands;
mod compatibility;
mod differential;
mod disk_space;
mod documented;
mod drill;
mod driver;
mod faults;
mod harness;
mod hostile;
mod indexes;
mod kubernetes;
mod lifecycle;
mod log;
mod membership;
mod memory;
mod metrics;
mod migration;
mod operators;
mod repair;
mod shell;
mod streams;
mod test_node;
mod transactions;
mod unkind;
mod upgrade;
mod views;
