//! Roles and permissions: who may log in, and who may do what. Pure.
//!
//! [`Roles`] is part of the cluster's metadata, so that a change is an entry of the epoch log. [`Grants`] is what one role
//! may do, with all that was granted to the roles that it has. [`needed`] says which permissions a statement needs;
//! [`change`] computes what statements about roles change, and [`listing`] what LIST answers.

pub mod address_range;
pub mod change;
mod delta;
mod grants;
pub mod listing;
pub mod needed;
pub mod password;
mod permission;
mod resource;
mod role;
pub mod sasl;
#[doc(hidden)]
pub mod service_levels;
pub mod throttle;

pub use address_range::AddressRange;
pub use delta::RolesDelta;
pub use grants::{ANONYMOUS, Grants};
pub use permission::PermissionSet;
pub use resource::Resource;
pub use role::{Role, Roles};
