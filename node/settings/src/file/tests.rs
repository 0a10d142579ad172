//! Settings files as Cassandra's operators have them.

use super::*;
use crate::{CommitlogSync, Flags};

const CASSANDRA_YAML: &str = include_str!("cassandra.yaml");

fn load(text: &str, rack_properties: Option<&str>) -> Result<(Settings, Vec<String>), String> {
    load_with_remarks(text, rack_properties).map(|(settings, remarks)| (settings, remarks.ignored))
}

fn load_with_remarks(text: &str, rack_properties: Option<&str>) -> Result<(Settings, Remarks), String> {
    let resolve = |name: &str| (name == "localhost").then_some([127, 0, 0, 1].into());
    let surroundings =
        Surroundings { resolve: &resolve, rack_properties: rack_properties.map(str::to_owned), ..Surroundings::NONE };
    crate::loading::read(text, &surroundings, std::iter::empty(), &Flags::new(), false)
        .map(|(loaded, remarks)| (loaded.settings().clone(), remarks))
        .map_err(|error| error.to_string())
}

#[test]
fn a_file_of_cassandra_5_is_read_also_as_windows_saves_it() {
    let (settings, ignored) = load(CASSANDRA_YAML, None).unwrap();
    let local = IpAddr::from([127, 0, 0, 1]);
    assert_eq!((settings.listen_address, &settings.seeds[..]), (local, &[local][..]));
    assert_eq!((settings.compaction_throughput.bytes, settings.commitlog_sync_period.ms), (64 << 20, 10_000));
    for key in ["concurrent_writes", "server_encryption_options.keystore", "audit_logging_options.logger"] {
        assert!(ignored.iter().any(|ignored| ignored == key), "{key}");
    }
    assert_eq!(load(&format!("\u{feff}{}", CASSANDRA_YAML.replace('\n', "\r\n")), None), Ok((settings, ignored)));
}

#[test]
fn the_names_of_cassandra_3_are_read() {
    let text = "read_request_timeout_in_ms: 7000\nbatch_size_warn_threshold_in_kb: 5\ncompaction_throughput_mb_per_sec: 16\n\
                compaction_large_partition_warning_threshold_mb: 10\nprepared_statements_cache_size_mb:\ncommitlog_sync: group\n\
                start_rpc: false\nenable_sasi_indexes: true\nkey_cache_size_in_mb: 100";
    let (settings, mut ignored) = load(text, None).unwrap();
    let sizes =
        [settings.batch_size_warn_threshold, settings.compaction_throughput, settings.partition_size_warn_threshold];
    assert_eq!(sizes.map(|size| size.bytes), [5 << 10, 16 << 20, 10 << 20]);
    assert_eq!((settings.read_request_timeout.ms, settings.commitlog_sync), (7_000, CommitlogSync::Batch));
    ignored.sort();
    assert_eq!(ignored, ["enable_sasi_indexes", "key_cache_size_in_mb", "start_rpc"]);
}

#[test]
fn values_that_cassandra_accepts_are_read() {
    let text = "compaction_large_partition_warning_threshold: 10MiB\nhinted_handoff_throttle: 0KiB\nphi_convict_threshold: \"8.5\"\n\
                read_request_timeout_in_ms: '7000'\nnum_tokens: '4'\ncluster_name: '1.10'\n\
                audit_logging_options: {enabled: 'False', max_log_size: 17179869184}";
    let (settings, remarks) = load_with_remarks(text, None).unwrap();
    let audit = &settings.audit_logging_options;
    let sizes = [settings.partition_size_warn_threshold, settings.hinted_handoff_throttle, audit.max_log_size];
    assert_eq!(sizes.map(|size| size.bytes), [10 << 20, 1 << 30, 16 << 30]);
    assert_eq!(
        (settings.phi_convict_threshold, settings.read_request_timeout.ms, settings.num_tokens),
        (8.5, 7_000, 4)
    );
    assert_eq!((settings.cluster_name.as_str(), audit.enabled, remarks), ("1.10", Some(false), Remarks::default()));
}

#[test]
fn a_key_with_another_effect_than_in_cassandra_causes_a_warning() {
    let warnings =
        |text: &str| load_with_remarks(text, Some("dc=a\nrack=b\ndc_suffix=_x")).unwrap().1.warnings.join(" ");
    assert!(warnings("max_mutation_size: 64MiB").contains("writes above 32MiB are always refused"));
    assert!(warnings("audit_logging_options: {enabled: true}").contains("no reads and writes"));
    assert!(warnings("endpoint_snitch: GossipingPropertyFileSnitch").contains("dc_suffix"));
    assert_eq!(
        warnings("max_mutation_size: 32MiB\naudit_logging_options: {enabled: true, included_categories: DDL}"),
        ""
    );
}

#[test]
fn prefer_local_is_taken_from_the_rack_properties() {
    let prefers_local = |properties: &str| {
        let surroundings =
            Surroundings { rack_properties: Some(format!("dc=a\nrack=b\n{properties}")), ..Surroundings::NONE };
        let text = "endpoint_snitch: GossipingPropertyFileSnitch";
        let (loaded, _) = crate::loading::read(text, &surroundings, std::iter::empty(), &Flags::new(), false).unwrap();
        crate::RunningSettings::new(&loaded).prefer_local
    };
    assert_eq!(
        ["prefer_local = True", "prefer_local=false", "# prefer_local=true"].map(prefers_local),
        [true, false, false]
    );
}

#[test]
fn the_listing_shows_no_login_for_the_collector() {
    let (settings, _) = load("otlp_endpoint: https://me:secret@host/path\notlp_headers: key=secret", None).unwrap();
    let listing = format!("{:?}", settings.listing());
    assert!(listing.contains("https://***@host/path") && !listing.contains("secret"), "{listing}");
}

#[test]
fn seeds_may_be_one_text_with_names_and_ports() {
    let seeds =
        |text: &str| load(text, None).map(|(settings, _)| (settings.seeds.len(), settings.seed_hosts.join(" ")));
    assert_eq!(seeds("seeds: '10.0.0.1, 10.0.0.2:7000,[::1]:7000'"), Ok((3, String::new())));
    assert_eq!(seeds("seeds: db1:7000,10.0.0.2:7001"), Ok((0, "db1 10.0.0.2:7001".to_owned())));
    assert!(seeds("seeds: db1:port").is_err());
}

#[test]
fn the_gossiping_snitch_takes_the_rack_from_its_properties() {
    let text = "endpoint_snitch: GossipingPropertyFileSnitch";
    let (settings, _) = load(text, Some("dc=first\ndc = east\nrack=b\n# dc=old\n")).unwrap();
    assert_eq!((settings.datacenter.as_str(), settings.rack.as_str()), ("east", "b"));
    assert!(load(text, None).unwrap_err().contains("Set datacenter and rack"));
}

#[test]
fn a_key_that_protects_the_data_is_not_ignored() {
    for (text, key) in [
        ("server_encryption_options: {internode_encryption: all, keystore_password: secret}", "internode_encryption"),
        ("client_encryption_options: {enabled: true, keystore: k, keystore_password: secret}", "keystore"),
        ("transparent_data_encryption_options: {enabled: true}", "transparent_data_encryption_options"),
        ("client_encryption_options: {enabled: true, protocol: TLSv1.3}", "protocol"),
        ("server_encryption_options: {require_endpoint_verification: true}", "require_endpoint_verification"),
        ("transparent_data_encryption_options: {enabled: 'true'}", "transparent_data_encryption_options"),
        ("cdc_enabled: 'Yes'", "cdc_enabled"),
        ("incremental_backups: true", "incremental_backups"),
        ("drop_keyspace_enabled: false", "drop_keyspace_enabled"),
        ("partitioner: org.apache.cassandra.dht.RandomPartitioner", "partitioner"),
        ("write_consistency_levels_disallowed: [ANY]", "write_consistency_levels_disallowed"),
    ] {
        let error = load(text, None).unwrap_err();
        assert!(error.contains(&format!("{key} cannot be ignored")) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn all_problems_are_reported_with_their_lines() {
    let text = "clustr_name: a\nnum_tokens: 0\n\nclient_encryption_options:\n  optional: true\n  certifcate: c\n\
                listen_address: nowhere\nwrite_request_timeout_in_ms: 1\nauthorizer: CassandraAuthorizer\nzzz: 1";
    let expected = "7 problems:
  line 1: clustr_name is not a setting; did you mean cluster_name?
  line 2: num_tokens is 0: it must be from 1 to 256
  line 6: client_encryption_options.certifcate is not a setting; did you mean client_encryption_options.certificate?
  line 7: listen_address is neither an IP address nor a known host name
  line 8: write_request_timeout is 1ms: it must be from 10ms to 10m
  line 9: authorizer: CassandraAuthorizer needs clients that log in: set authenticator: PasswordAuthenticator
  line 10: zzz is not a setting";
    assert_eq!(load(text, None).unwrap_err(), expected);
}
