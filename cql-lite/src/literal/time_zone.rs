//! Named time zones in timestamp literals. Their rules come from the IANA database that is compiled into `jiff`, so
//! all nodes of one release agree, whatever is installed on their machines.

use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZoneDatabase};

const UTC_NAMES: [&str; 6] = ["Z", "UT", "UTC", "GMT", "Coordinated Universal Time", "Greenwich Mean Time"];

/// The endings of long names, such as "Pacific Standard Time".
const LONG_NAME_ENDINGS: [&str; 4] = [" standard time", " daylight time", " summer time", " time"];

/// IANA zones with their abbreviations and the beginning of their long names. The database cannot be searched by these.
///
/// As in Cassandra, such a name selects a region and not an offset: `PST` in July is Pacific daylight time. `BST`,
/// `IST`, `GST` and `ACST` are left out, because Cassandra takes them for regions that few users mean (`BST` for
/// Bougainville).
const REGIONS: &[(&str, &[&str], &str)] = &[
    ("Africa/Johannesburg", &["SAST"], "South Africa"),
    ("Africa/Lagos", &["WAT", "WAST"], "West Africa"),
    ("Africa/Maputo", &["CAT"], "Central Africa"),
    ("Africa/Nairobi", &["EAT"], "East Africa"),
    ("America/Argentina/Buenos_Aires", &["ART", "ARST"], "Argentina"),
    ("America/Asuncion", &["PYT", "PYST"], "Paraguay"),
    ("America/Bogota", &["COT", "COST"], "Colombia"),
    ("America/Caracas", &["VET"], "Venezuela"),
    ("America/Chicago", &["CT", "CST", "CDT"], "Central"),
    ("America/Denver", &["MST", "MDT"], "Mountain"),
    ("America/Halifax", &["AST", "ADT"], "Atlantic"),
    ("America/Juneau", &["AKST", "AKDT"], "Alaska"),
    ("America/La_Paz", &["BOT"], "Bolivia"),
    ("America/Lima", &["PET"], "Peru"),
    ("America/Los_Angeles", &["PT", "PST", "PDT"], "Pacific"),
    ("America/Montevideo", &["UYT", "UYST"], "Uruguay"),
    ("America/New_York", &["ET", "EST", "EDT"], "Eastern"),
    ("America/Santiago", &["CLT", "CLST"], "Chile"),
    ("America/Sao_Paulo", &["BRT", "BRST"], "Brasilia"),
    ("America/St_Johns", &["NST", "NDT"], "Newfoundland"),
    ("Asia/Bangkok", &["ICT"], "Indochina"),
    ("Asia/Dubai", &[], "Gulf"),
    ("Asia/Hong_Kong", &["HKT", "HKST"], "Hong Kong"),
    ("Asia/Jakarta", &["WIB"], "Western Indonesia"),
    ("Asia/Jayapura", &["WIT"], "Eastern Indonesia"),
    ("Asia/Jerusalem", &[], "Israel"),
    ("Asia/Kabul", &["AFT"], "Afghanistan"),
    ("Asia/Karachi", &["PKT", "PKST"], "Pakistan"),
    ("Asia/Kathmandu", &["NPT"], "Nepal"),
    ("Asia/Kolkata", &[], "India"),
    ("Asia/Kuching", &["MYT"], "Malaysia"),
    ("Asia/Makassar", &["WITA"], "Central Indonesia"),
    ("Asia/Manila", &["PHT"], "Philippine"),
    ("Asia/Seoul", &["KST", "KDT"], "Korean"),
    ("Asia/Shanghai", &[], "China"),
    ("Asia/Singapore", &["SGT"], "Singapore"),
    ("Asia/Tashkent", &["UZT"], "Uzbekistan"),
    ("Asia/Tehran", &["IRST", "IRDT"], "Iran"),
    ("Asia/Tokyo", &["JST", "JDT"], "Japan"),
    ("Asia/Yangon", &["MMT"], "Myanmar"),
    ("Atlantic/Azores", &["AZOT", "AZOST"], "Azores"),
    ("Atlantic/Canary", &["WET", "WEST"], "Western European"),
    ("Australia/Adelaide", &["ACDT"], "Australian Central"),
    ("Australia/Perth", &["AWST", "AWDT"], "Australian Western"),
    ("Australia/Sydney", &["AET", "AEST", "AEDT"], "Australian Eastern"),
    ("Europe/Bucharest", &["EET", "EEST"], "Eastern European"),
    ("Europe/Istanbul", &["TRT"], "Turkey"),
    ("Europe/London", &[], "British"),
    ("Europe/Moscow", &["MSK", "MSD"], "Moscow"),
    ("Europe/Paris", &["CET", "CEST", "MET", "MEST"], "Central European"),
    ("Pacific/Auckland", &["NZT", "NZST", "NZDT"], "New Zealand"),
    ("Pacific/Guam", &["ChST"], "Chamorro"),
    ("Pacific/Honolulu", &["HST", "HDT"], "Hawaii-Aleutian"),
    ("Pacific/Pago_Pago", &["SST"], "Samoa"),
];

/// The offset of a named zone at a local time, in seconds east of UTC. `local_ms` counts from 1970-01-01 00:00 local
/// time. Returns `None` for an unknown name, and for years beyond 9999 in zones other than UTC.
pub(super) fn offset_s(name: &str, local_ms: i64) -> Option<i64> {
    if UTC_NAMES.iter().any(|utc| utc.eq_ignore_ascii_case(name)) {
        return Some(0);
    }
    let zone = TimeZoneDatabase::bundled().get(region(name).unwrap_or(name)).ok().filter(|zone| !zone.is_unknown())?;
    let local = Offset::UTC.to_datetime(Timestamp::from_millisecond(local_ms).ok()?);
    let offset = match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => offset,
        // A time that the clocks skip or repeat gets the offset from before the change, as in Cassandra.
        AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
    };
    Some(offset.seconds().into())
}

/// The IANA zone that an abbreviation or a long name stands for.
fn region(name: &str) -> Option<&'static str> {
    let name = name.to_ascii_lowercase();
    let beginning = LONG_NAME_ENDINGS.iter().find_map(|ending| name.strip_suffix(ending));
    let found = REGIONS.iter().find(|(_, abbreviations, long_name)| match beginning {
        Some(beginning) => long_name.eq_ignore_ascii_case(beginning),
        None => abbreviations.iter().any(|abbreviation| abbreviation.eq_ignore_ascii_case(&name)),
    });
    found.map(|(zone, ..)| *zone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_region_is_in_the_database() {
        for (zone, ..) in REGIONS {
            assert!(offset_s(zone, 0).is_some(), "{zone}");
        }
    }
}
