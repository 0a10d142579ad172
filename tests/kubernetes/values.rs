//! What the chart renders for given values.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::chart;
use super::pod::{items, text};
use crate::harness::{installed, program};

const READ_YAML: &str =
    "import json, sys, yaml; print(json.dumps([x for x in yaml.safe_load_all(open(sys.argv[1])) if x]))";

struct Chart {
    helm: PathBuf,
    python: PathBuf,
}

struct Objects(Vec<Value>);

impl Chart {
    fn for_test(test: &str) -> Option<Chart> {
        let name = format!("kubernetes::values::{test}");
        let (programs, checkers) = (installed(&name, "TEST_KUBERNETES")?, installed(&name, "TEST_MANIFESTS")?);
        Some(Chart { helm: Path::new(&programs).join("helm"), python: Path::new(&checkers).join("python") })
    }

    fn render(&self, values: &Value) -> Objects {
        let file = tempfile::NamedTempFile::new().unwrap();
        let run = |command: &mut Command| {
            let output = command.arg(file.path()).env("KUBECONFIG", "/dev/null").output().unwrap();
            assert!(output.status.success(), "{values}: {}", String::from_utf8_lossy(&output.stderr));
            output.stdout
        };
        std::fs::write(file.path(), values.to_string()).unwrap();
        let rendered = run(Command::new(&self.helm).args(["template", "starling", &chart(), "-n", "db", "-f"]));
        std::fs::write(file.path(), rendered).unwrap();
        Objects(serde_json::from_slice(&run(Command::new(&self.python).args(["-c", READ_YAML]))).unwrap())
    }
}

impl Objects {
    fn first(&self, kind: &str) -> &Value {
        self.0.iter().find(|object| object["kind"] == kind).unwrap_or_else(|| panic!("no {kind}"))
    }

    fn pod(&self, kind: &str) -> &Value {
        &self.first(kind)["spec"]["template"]["spec"]
    }
}

#[test]
fn any_image_reference_gives_a_valid_version_label() {
    let Some(chart) = Chart::for_test("any_image_reference_gives_a_valid_version_label") else { return };
    let (hex, default) = ("ab".repeat(32), env!("CARGO_PKG_VERSION"));
    let (digest, long) = (format!("sha256:{hex}"), format!("_{}.{}", "a".repeat(62), "b".repeat(40)));
    for (image, reference, label) in [
        (json!({ "tag": format!("1.2@{digest}") }), format!("starling:1.2@{digest}"), "1.2"),
        (json!({ "tag": "1.2", "digest": digest }), format!("starling:1.2@{digest}"), "1.2"),
        (json!({ "tag": digest }), format!("starling@{digest}"), default),
        (json!({ "repository": "starling@sha256", "tag": hex }), format!("starling@{digest}"), default),
        (json!({ "repository": format!("hub:5000/s@{digest}") }), format!("hub:5000/s@{digest}"), default),
        (json!({ "repository": "hub:5000/s", "tag": long }), format!("hub:5000/s:{long}"), &long[1..63]),
    ] {
        let objects = chart.render(&json!({ "image": image }));
        for kind in ["StatefulSet", "Job"] {
            assert_eq!(objects.pod(kind)["containers"][0]["image"], reference);
            assert_eq!(objects.first(kind)["metadata"]["labels"]["app.kubernetes.io/version"], label, "{image}");
        }
    }
}

#[test]
fn ports_follow_the_settings() {
    let Some(chart) = Chart::for_test("ports_follow_the_settings") else { return };
    let settings =
        json!({ "native_transport_port": 1, "native_transport_port_ssl": 2, "storage_port": 3, "admin_port": 9 });
    let variables = json!([{ "name": "STARLING_ADMIN_PORT", "value": "4" }]);
    let objects = chart.render(&json!({ "settings": settings, "extraEnv": variables }));
    let expected = json!({ "cql": 1, "cql-tls": 2, "internode": 3, "admin": 4 });
    let ports = items(&objects.pod("StatefulSet")["containers"][0]["ports"]).iter();
    assert_eq!(ports.map(|port| (text(&port["name"]), port["containerPort"].clone())).collect::<Value>(), expected);
    for service in objects.0.iter().filter(|object| object["kind"] == "Service") {
        for port in items(&service["spec"]["ports"]) {
            assert_eq!(port["port"], expected[text(&port["targetPort"])], "{service}");
        }
    }
    let open = items(&objects.first("NetworkPolicy")["spec"]["ingress"][1]["ports"]);
    assert_eq!(open.iter().map(|port| text(&port["port"])).collect::<Vec<_>>(), ["cql", "cql-tls", "admin"]);
    assert!(items(&objects.pod("Job")["containers"][0]["args"]).contains(&json!("--port=4")));
}

#[test]
fn annotations_volumes_and_init_containers_can_be_added() {
    let Some(chart) = Chart::for_test("annotations_volumes_and_init_containers_can_be_added") else { return };
    let (volume, mount) =
        (json!({ "name": "tools", "emptyDir": {} }), json!({ "name": "tools", "mountPath": "/tools" }));
    let (container, marks) = (json!({ "name": "copy", "image": "tools" }), json!({ "example.com/mark": "false" }));
    let objects = chart.render(&json!({
        "serviceAccount": { "annotations": marks }, "scaleDownJob": { "podAnnotations": marks, "podLabels": marks },
        "extraVolumes": [volume], "extraVolumeMounts": [mount], "extraInitContainers": [container],
    }));
    let (pod, job) = (objects.pod("StatefulSet"), &objects.first("Job")["spec"]["template"]["metadata"]);
    assert_eq!(objects.first("ServiceAccount")["metadata"]["annotations"], marks);
    assert_eq!((&job["annotations"], &job["labels"]["example.com/mark"]), (&marks, &json!("false")));
    assert!(items(&pod["volumes"]).contains(&volume));
    assert!(items(&pod["containers"][0]["volumeMounts"]).contains(&mount));
    assert_eq!(pod["initContainers"], json!([container]));
}

/// `helm upgrade --reuse-values` gives the templates only the values of the installed chart.
#[test]
fn an_installed_release_can_be_upgraded() {
    let Some(chart) = Chart::for_test("an_installed_release_can_be_upgraded") else { return };
    let objects = chart.render(&json!({
        "image": { "digest": null }, "updateGuard": null, "serviceAccount": null, "scaleDownJob": null,
        "extraVolumes": null, "extraVolumeMounts": null, "extraInitContainers": null,
    }));
    // Kubernetes refuses to change these fields.
    let set = &objects.first("StatefulSet")["spec"];
    let labels = json!({ "app.kubernetes.io/name": "starling", "app.kubernetes.io/instance": "starling" });
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "20Gi" } } });
    assert_eq!(set["selector"], json!({ "matchLabels": labels }));
    assert_eq!(set["serviceName"], "starling-nodes");
    assert_eq!(set["podManagementPolicy"], "Parallel");
    assert_eq!(set["volumeClaimTemplates"], json!([{ "metadata": { "name": "data" }, "spec": claim }]));
}

/// Argo CD renders the chart without a cluster, and runs the `pre-upgrade` hooks before every sync, also before the first.
#[test]
fn the_scale_down_job_needs_a_node_only_if_pods_may_be_removed() {
    let Some(chart) = Chart::for_test("the_scale_down_job_needs_a_node_only_if_pods_may_be_removed") else { return };
    let objects = chart.render(&json!({ "replicas": 3 }));
    assert_eq!(objects.first("Job")["metadata"]["annotations"]["helm.sh/hook"], "pre-upgrade,pre-rollback");
    let job = &objects.pod("Job")["containers"][0];
    let mount = items(&job["volumeMounts"]).iter().find(|mount| mount["name"] == "release").unwrap();
    let variable = items(&job["env"]).iter().find(|variable| variable["value"] == mount["mountPath"]).unwrap();
    let installed = |replicas: u32| chart.render(&json!({ "replicas": replicas })).first("ConfigMap")["data"].clone();
    for (config_map, needs_node) in [
        (json!({}), false),
        (installed(2), false),
        (installed(3), false),
        (installed(10), true),
        (json!({ "starling.yaml": "of a chart that did not record its replicas" }), true),
    ] {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in config_map.as_object().unwrap() {
            std::fs::write(directory.path().join(name), text(content)).unwrap();
        }
        // A job that goes on to contact a node fails here before it connects, because the CA's file is missing.
        let missing = directory.path().join("missing").display().to_string();
        let arguments =
            items(&job["args"]).iter().map(|argument| text(argument).replace("/etc/starling/tls", &missing));
        let mut command = Command::new(program());
        let output = command.args(arguments).env(text(&variable["name"]), directory.path()).output().unwrap();
        assert_eq!(output.status.success(), !needs_node, "{config_map}: {output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr).contains(&missing), needs_node, "{output:?}");
    }
}

/// Once the pods are gone for longer than a day, only the chart's addition to the rule still fires.
#[test]
fn the_charts_alert_fires_as_long_as_the_pods_are_gone() {
    let test = "the_charts_alert_fires_as_long_as_the_pods_are_gone";
    let Some(chart) = Chart::for_test(test) else { return };
    let Some(promtool) = installed(&format!("kubernetes::values::{test}"), "TEST_PROMTOOL") else { return };
    let objects = chart.render(&json!({ "monitoring": { "serviceMonitor": true, "prometheusRule": true } }));
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("rules.yaml"), objects.first("PrometheusRule")["spec"].to_string()).unwrap();
    let firing = |time: &str, samples: Value| json!({ "expr": "count(ALERTS{alertstate='firing'})", "eval_time": time, "exp_samples": samples });
    let one = json!([{ "labels": "{}", "value": 1 }]);
    let test = json!({ "rule_files": ["rules.yaml"], "evaluation_interval": "1h", "tests": [{
        "interval": "1h",
        "input_series": [{ "series": "starling_ready{namespace='db',job='starling-nodes'}", "values": "1 1 1" }],
        "promql_expr_test": [firing("2h", json!([])), firing("5h", one.clone()), firing("72h", one)],
    }] });
    let file = directory.path().join("test.yaml");
    std::fs::write(&file, test.to_string()).unwrap();
    let output = Command::new(promtool).args(["test", "rules"]).arg(file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
