//! Checks the settings in combination. Each message begins with the setting that it is about.

use std::net::IpAddr;

use crate::value::Group;
use crate::{Authorizer, Settings, Size, StorageEncryptionOptions};

/// Adds a message for each condition that holds.
macro_rules! problems {
    ($($condition:expr => $message:expr,)+) => {
        [$($condition.then(|| String::from($message)),)+].into_iter().flatten()
    };
}

impl Settings {
    /// All reasons why a node cannot start with these settings.
    pub(crate) fn problems(&self) -> Vec<String> {
        let ranges = self.check_ranges().err().map(|error| error.to_string());
        let others = self.network_problems().chain(self.access_problems()).chain(self.storage_problems());
        ranges.into_iter().chain(self.memory_problem()).chain(others).collect()
    }

    fn network_problems(&self) -> impl Iterator<Item = String> {
        // A frame that is being received reserves memory for its header and segments besides its body.
        let in_flight = self.native_transport_max_request_data_in_flight;
        let frame_max = Size { bytes: (in_flight.bytes / 24 * 5).saturating_sub(256 << 10) };
        let is_wildcard = |address: Option<IpAddr>| address.is_some_and(|address| address.is_unspecified());
        let wrong_seed = self.seed_hosts.iter().find(|seed| !is_host(crate::seed_with_port(seed).0));
        let is_url = |text: &String| text.starts_with("http://") || text.starts_with("https://");
        problems! {
            self.native_transport_max_frame_size > frame_max => format!(
                "native_transport_max_frame_size is {}: with native_transport_max_request_data_in_flight at {in_flight} it must be \
                 at most {frame_max}",
                self.native_transport_max_frame_size
            ),
            self.native_transport_port_ssl == Some(self.native_transport_port) && self.native_transport_port != 0 =>
                "native_transport_port_ssl must differ from native_transport_port",
            self.native_transport_quic && !self.client_encryption_options.enabled =>
                "native_transport_quic needs client_encryption_options with enabled: true, because QUIC is always encrypted",
            self.cluster_name.is_empty() || self.cluster_name.len() > 256 => "cluster_name must have 1 to 256 bytes",
            self.node_name.as_ref().is_some_and(|name| name.trim().is_empty()) => "node_name cannot be blank",
            self.listen_address.is_unspecified() && self.broadcast_address.is_none() => format!(
                "listen_address must be one address that other nodes can reach, not {}, unless broadcast_address is set",
                self.listen_address
            ),
            is_wildcard(self.broadcast_address) => "broadcast_address must be an address that others can reach",
            is_wildcard(self.broadcast_rpc_address) => "broadcast_rpc_address must be an address that others can reach",
            wrong_seed.is_some() =>
                format!("seeds: '{}' is neither an IP address nor a host name", wrong_seed.map_or("", String::as_str)),
            !self.otlp_endpoint.iter().all(is_url) => "otlp_endpoint must begin with http:// or https://",
        }
    }

    fn access_problems(&self) -> impl Iterator<Item = String> {
        let (authenticator, is_open) = (self.authenticator(), !self.authenticator().needs_login());
        problems! {
            !self.rpc_address.is_loopback() && !self.allow_remote_clients && is_open => format!(
                "rpc_address {} is not loopback, and with AllowAllAuthenticator nobody has to log in: \
                 set allow_remote_clients: true to open it all the same",
                self.rpc_address
            ),
            self.authorizer == Some(Authorizer::Cassandra) && is_open =>
                "authorizer: CassandraAuthorizer needs clients that log in: set authenticator: PasswordAuthenticator",
            authenticator.takes_certificates() && self.client_encryption_options.authority.is_none() =>
                "client_encryption_options needs authority, enabled and a certificate for clients to log in with theirs",
            !self.admin_trust_loopback && is_open =>
                "admin_trust_loopback: false needs roles to log in as: set authenticator: PasswordAuthenticator",
            self.auth_superuser_name.is_empty() => "auth_superuser_name cannot be empty",
            self.auth_superuser_password.is_some() && self.auth_superuser_password_file.is_some() =>
                "auth_superuser_password: give one of auth_superuser_password and auth_superuser_password_file",
        }
    }

    fn storage_problems(&self) -> impl Iterator<Item = String> {
        let StorageEncryptionOptions { keys_file, keys_command } = &self.storage_encryption_options;
        problems! {
            self.data_file_directories.len() != 1 => "data_file_directories must name exactly one directory",
            (1..1 << 20).contains(&self.compaction_throughput.bytes) => "compaction_throughput must be 0B or at least 1MiB",
            keys_file.is_some() && keys_command.is_some() => "storage_encryption_options: give one of keys_file and keys_command",
            keys_file.as_ref().is_some_and(|file| file.starts_with(self.data_dir())) =>
                "storage_encryption_options.keys_file is in the data directory, where the keys protect nothing",
        }
    }
}

fn is_host(text: &str) -> bool {
    let is_in_names = |character: char| character.is_ascii_alphanumeric() || "-_.".contains(character);
    text.parse::<IpAddr>().is_ok() || !text.is_empty() && text.len() <= 253 && text.chars().all(is_in_names)
}
