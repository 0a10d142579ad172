//! Membership changes that could lose data or make requests fail.
