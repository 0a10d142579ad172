//! Passwords, certificates, encryption keys and file permissions.

pub mod certificates;
pub mod cidr_groups;
pub mod encryption_at_rest;
pub mod file_permissions;
pub mod first_superuser;
pub mod passwords;
