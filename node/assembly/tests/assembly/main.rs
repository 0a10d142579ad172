//! Tests of several layers together: the epoch log with its messages, stored formats, and whole nodes.

mod cluster;
mod formats;
mod owners;
