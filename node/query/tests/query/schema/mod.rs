//! Schema changes: what is accepted, what is refused with which code, and that what is described can be made again.

#![allow(clippy::unwrap_used)]

mod constraints;
mod contents;
mod copies;
mod counters;
mod descriptions;
mod generated;
mod index_terms;
mod indexed_user_types;
mod indexes;
mod keyspaces;
mod options;
mod roles;
mod session;
mod streams;
mod table_roles;
mod tables;
mod user_types;
mod views;
mod words;
