//! The chart as text: what `helm` and others say of it, and whether the plain manifests are the same.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use super::root;
use crate::harness::installed;

const CHART: &str = "deploy/kubernetes/starling";
const PLAIN: &str = "deploy/kubernetes/starling.yaml";
/// Secrets that the plain manifests expect: only Helm can make random ones.
const PLAIN_VALUES: &[&str] = &["auth.existingSecret=starling-auth", "tls.existingSecret=starling-tls"];
const ALL_VALUES: &[&str] = &[
    "monitoring.serviceMonitor=true",
    "monitoring.prometheusRule=true",
    "monitoring.dashboard=true",
    "monitoring.labels.release=monitoring",
    "tls.certManager.enabled=true",
    "tls.certManager.issuerRef.name=authority",
    "encryption.existingSecret=keys",
    "storage.className=fast",
    "networkPolicy.clients[0].namespaceSelector.matchLabels.team=shop",
    "antiAffinity=required",
    "priorityClassName=high",
    "nodeSelector.disk=fast",
    "imagePullSecrets[0].name=registry",
    "extraEnv[0].name=STARLING_LOG",
    "extraEnv[0].value=debug",
    "extraVolumes[0].name=tools",
    "extraVolumeMounts[0].name=tools",
    "extraVolumeMounts[0].mountPath=/tools",
    "extraInitContainers[0].name=copy",
    "serviceAccount.annotations.role=backup",
    "settings.native_transport_port_ssl=9142",
];
/// The oldest version that the chart is for.
const OLDEST_MINOR: u32 = 30;
const YAML_RULES: &str = "{extends: default, rules: {line-length: disable, indentation: {indent-sequences: whatever}}}";

fn run(program: &Path, arguments: &[&str]) -> Output {
    Command::new(program).args(arguments).current_dir(root()).env("KUBECONFIG", "/dev/null").output().unwrap()
}

fn succeeded(output: &Output) -> String {
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
    said.into_owned()
}

fn rendered(helm: &Path, flags: &[&str], values: &[&str]) -> Output {
    let mut arguments = [&["template", "starling", CHART], flags].concat();
    values.iter().for_each(|value| arguments.extend(["--set", value]));
    run(helm, &arguments)
}

#[test]
fn the_plain_manifests_are_those_of_the_chart() {
    let Some(programs) =
        installed("kubernetes::manifests::the_plain_manifests_are_those_of_the_chart", "TEST_KUBERNETES")
    else {
        return;
    };
    let rendered = succeeded(&rendered(&Path::new(&programs).join("helm"), &["--no-hooks"], PLAIN_VALUES));
    let plain = fs::read_to_string(root().join(PLAIN)).unwrap();
    let values = PLAIN_VALUES.join(" --set ");
    assert!(plain == rendered, "write them anew: helm template starling {CHART} --no-hooks --set {values} > {PLAIN}");
}

#[test]
fn helm_finds_nothing_wrong_and_refuses_unknown_values() {
    let Some(programs) =
        installed("kubernetes::manifests::helm_finds_nothing_wrong_and_refuses_unknown_values", "TEST_KUBERNETES")
    else {
        return;
    };
    let helm = Path::new(&programs).join("helm");
    succeeded(&run(&helm, &["lint", "--strict", CHART]));
    for (wrong, complaint) in [
        ("replica=4", "'replica' not allowed"),
        ("updateGuard=off", "/updateGuard"),
        ("image.digest=latest", "/image/digest"),
        ("replicas=0", "/replicas"),
        ("tls.certManager.enabled=true", "'name'"),
    ] {
        let refused = rendered(&helm, &[], &[wrong]);
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && said.contains(complaint), "{wrong}: {said}");
    }
}

#[test]
fn every_version_of_kubernetes_takes_the_manifests() {
    let name = "kubernetes::manifests::every_version_of_kubernetes_takes_the_manifests";
    let (Some(programs), Some(checkers)) = (installed(name, "TEST_KUBERNETES"), installed(name, "TEST_MANIFESTS"))
    else {
        return;
    };
    let checkers = Path::new(&checkers);
    let folder = tempfile::tempdir().unwrap();
    let all = folder.path().join("all.yaml");
    fs::write(&all, succeeded(&rendered(&Path::new(&programs).join("helm"), &["--namespace=db"], ALL_VALUES))).unwrap();
    let all = all.to_str().unwrap();
    succeeded(&run(&checkers.join("yamllint"), &["--strict", "-d", YAML_RULES, PLAIN, all]));

    let validate = checkers.join("kubernetes-validate");
    let newest = succeeded(&run(&validate, &["--version"]));
    let newest: u32 = newest.split('.').nth(1).unwrap().parse().unwrap();
    assert!(newest > OLDEST_MINOR, "{newest}");
    for minor in OLDEST_MINOR..=newest {
        let said = succeeded(&run(&validate, &["--strict", "-k", &format!("1.{minor}"), PLAIN, all]));
        assert!(said.contains("statefulset/starling"), "{said}");
    }
}
