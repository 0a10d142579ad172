//! The tables of `system_auth`, with the roles of the epoch log.

use bytes::Bytes;
use starling_catalog::auth::AddressRange;
use starling_cql_lite::collection::{encode_set, encode_tuple};
use starling_cql_lite::types::CqlType;

use super::ClusterView;
use super::partitions::PartitionsBuilder;
use super::wire::{boolean, inet, text, text_set};

/// The rows of a table of `system_auth`.
pub fn rows(view: &ClusterView<'_>, builder: &mut PartitionsBuilder<'_>) {
    let roles = || view.roles.by_name.iter().map(|(name, role)| (name.as_str(), &**role));
    let permissions = || roles().flat_map(|(name, role)| role.permissions.iter().map(move |held| (name, held)));
    match builder.table_name() {
        "roles" => roles().for_each(|(name, role)| {
            let row = [
                ("role", text(name)),
                ("can_login", boolean(role.can_login)),
                ("is_superuser", boolean(role.is_superuser)),
            ];
            let member_of =
                (!role.member_of.is_empty()).then(|| ("member_of", text_set(role.member_of.iter().cloned())));
            let hash =
                role.password_hash.as_ref().filter(|_| view.shows_hashes).map(|hash| ("salted_hash", text(hash)));
            builder.row(row.into_iter().chain(member_of).chain(hash));
        }),
        "role_members" => roles().for_each(|(member, role)| {
            role.member_of.iter().for_each(|role| builder.row([("role", text(role)), ("member", text(member))]));
        }),
        "role_permissions" => permissions().for_each(|(name, (resource, held))| {
            let held = text_set(held.names().map(str::to_owned));
            builder.row([("role", text(name)), ("resource", text(&resource.name())), ("permissions", held)]);
        }),
        "resource_role_permissons_index" => permissions().for_each(|(name, (resource, _))| {
            builder.row([("resource", text(&resource.name())), ("role", text(name))]);
        }),
        "network_permissions" => roles().for_each(|(name, role)| {
            let datacenters = text_set(role.datacenters.iter().cloned());
            builder.row([("role", text(&format!("roles/{name}"))), ("dcs", datacenters)]);
        }),
        "cidr_permissions" => roles().for_each(|(name, role)| {
            builder.row([("role", text(name)), ("cidr_groups", text_set(role.cidrs.iter().cloned()))]);
        }),
        "cidr_groups" => view.roles.cidr_groups.iter().for_each(|(name, ranges)| {
            builder.row([("cidr_group", text(name)), ("cidrs", address_ranges(ranges.iter()))]);
        }),
        "identity_to_role" => view.roles.identities.iter().for_each(|(identity, role)| {
            builder.row([("identity", text(identity)), ("role", text(role))]);
        }),
        _ => {}
    }
}

/// A `set<tuple<inet, smallint>>`. Encoding fails only beyond 2^31 elements, which does not happen here.
fn address_ranges<'a>(ranges: impl Iterator<Item = &'a AddressRange>) -> Bytes {
    let element = CqlType::Tuple(vec![CqlType::Inet, CqlType::SmallInt]);
    let range = |range: &AddressRange| {
        let prefix = Bytes::copy_from_slice(&i16::from(range.prefix_bits).to_be_bytes());
        encode_tuple(&[Some(inet(range.first)), Some(prefix)]).unwrap_or_default()
    };
    encode_set(&element, ranges.map(range).collect()).unwrap_or_default()
}
