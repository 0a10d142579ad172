//! What the API server accepts and refuses once the chart is installed. No node runs: the tests write the pods' status themselves.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::control_plane::ControlPlane;
use super::network::Network;
use super::pod::items;
use super::{chart, now};
use crate::harness::{installed, namespace, wait_until};

const PODS: &str = "/api/v1/namespaces/db/pods";
const POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
const CONTROLLER: &str = "system:serviceaccount:kube-system:statefulset-controller";
const LONG_AGO: &str = "2020-01-01T00:00:00Z";

#[test]
fn the_api_server_protects_an_installed_release() {
    let name = "kubernetes::admission::the_api_server_protects_an_installed_release";
    let Some(programs) = installed(name, "TEST_KUBERNETES") else { return };
    namespace::within_network(name, || {
        let folder = tempfile::tempdir().unwrap();
        Network::Ipv4.create();
        let plane = ControlPlane::start(Path::new(&programs), folder.path(), Network::Ipv4);
        an_upgrade_adds_cluster_wide_objects_only_on_request(&plane);
        the_guard_refuses_a_restart_while_another_pod_is_down(&plane);
        the_guard_lets_other_deletions_pass(&plane);
        rendering_again_replaces_no_secret(&plane, folder.path());
    });
}

fn an_upgrade_adds_cluster_wide_objects_only_on_request(plane: &ControlPlane) {
    // What a chart without the guard has left behind.
    plane.done("helm", &["install", "starling", &chart(), "--set", "updateGuard=false"]);
    let unrecorded = json!({ "data": { "updateGuard": null, "replicas": null } });
    plane.api.patch("/api/v1/namespaces/db/configmaps/starling", &unrecorded);
    for (value, policies) in [("auto", 0), ("auto", 0), ("true", 2), ("auto", 2)] {
        let notes = plane.done("helm", &["upgrade", "starling", &chart(), "--set", &format!("updateGuard={value}")]);
        assert_eq!(plane.api.list(POLICIES).len(), policies, "{value}");
        assert_eq!(notes.contains("no update guard"), policies == 0, "{notes}");
    }
}

fn pod(plane: &ControlPlane, number: usize) -> Option<Value> {
    plane.api.get(&format!("{PODS}/starling-{number}"))
}

/// Reports a pod as ready since some time, or as not ready.
fn set_ready(plane: &ControlPlane, number: usize, since: Option<&str>) {
    wait_until("the pod exists", || pod(plane, number).is_some());
    let status = if since.is_some() { "True" } else { "False" };
    let ready = json!({ "type": "Ready", "status": status, "lastTransitionTime": since.unwrap_or(LONG_AGO) });
    let status = json!({ "status": { "phase": "Running", "conditions": [ready] } });
    plane.api.patch(&format!("{PODS}/starling-{number}/status"), &status);
}

/// Whether this user may delete a pod with the request that the StatefulSet controller sends. Nothing is deleted.
fn may_delete(plane: &ControlPlane, user: &str, number: usize) -> bool {
    let path = format!("{PODS}/starling-{number}?dryRun=All");
    let output = plane.output("kubectl", &["delete", "--raw", &path, "--as", user]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() || said.contains("The update waits"), "{said}");
    output.status.success()
}

fn the_guard_refuses_a_restart_while_another_pod_is_down(plane: &ControlPlane) {
    let expect = |what: &str, is_allowed: bool| wait_until(what, || may_delete(plane, CONTROLLER, 2) == is_allowed);
    let recover = || {
        set_ready(plane, 0, Some(LONG_AGO));
        expect("a healthy cluster may be updated", true);
    };
    (1..3).for_each(|number| set_ready(plane, number, Some(LONG_AGO)));
    expect("a pod that has never started holds up the update", false);
    recover();
    set_ready(plane, 0, None);
    expect("a pod that is not ready holds up the update", false);
    recover();
    set_ready(plane, 0, Some(&now("1 hour")));
    expect("a pod that is ready for less than minReadySeconds holds up the update", false);
    recover();
    let first = format!("{PODS}/starling-0");
    plane.api.patch(&first, &json!({ "metadata": { "finalizers": ["starling.test/hold"] } }));
    plane.api.delete(&first, None);
    expect("a pod that is ready but terminating holds up the update", false);
    let before = pod(plane, 0).unwrap()["metadata"]["uid"].clone();
    plane.api.patch(&first, &json!({ "metadata": { "finalizers": null } }));
    wait_until("pod 0 is replaced", || pod(plane, 0).is_some_and(|pod| pod["metadata"]["uid"] != before));
}

/// Begins with pod 0 down.
fn the_guard_lets_other_deletions_pass(plane: &ControlPlane) {
    assert!(may_delete(plane, "somebody", 2), "no update is pending");
    plane.done("kubectl", &["rollout", "restart", "statefulset/starling"]);
    wait_until("a controller with another name is refused", || !may_delete(plane, "somebody", 2));
    plane.done("kubectl", &["delete", "pod", "starling-2", "--dry-run=server"]);
    assert!(may_delete(plane, CONTROLLER, 0), "a pod that is down may be updated");

    // If the update repairs the pod that is down, the operator deletes that pod.
    let revision = |number| Some(pod(plane, number)?["metadata"]["labels"]["controller-revision-hash"].clone());
    let old = revision(0);
    plane.done("kubectl", &["delete", "pod", "starling-0", "--wait=false"]);
    wait_until("pod 0 has the new specification", || revision(0).is_some() && revision(0) != old);
    assert_eq!([revision(1), revision(2)], [old.clone(), old]);

    // Scaling down must work although no pod changes any more, and so no controller updates a status.
    wait_until("the scheduler has given pod 0 up", || !pod(plane, 0).unwrap()["status"]["conditions"].is_null());
    std::thread::sleep(Duration::from_secs(1));
    plane.done("kubectl", &["scale", "statefulset", "starling", "--replicas=0"]);
    wait_until("all pods are stopped", || plane.api.list(PODS).is_empty());
}

fn rendering_again_replaces_no_secret(plane: &ControlPlane, folder: &Path) {
    let file = folder.join("rendered.yaml");
    let apply = || {
        std::fs::write(&file, plane.done("helm", &["template", "gitops-starling", &chart()])).unwrap();
        plane.output("kubectl", &["apply", "-f", file.to_str().unwrap()])
    };
    let secret = |kind| plane.api.get(&format!("/api/v1/namespaces/db/secrets/gitops-starling-{kind}")).unwrap();
    let secrets = || ["auth", "tls"].map(|kind| secret(kind)["data"].clone());
    let first = apply();
    assert!(first.status.success(), "{}", String::from_utf8_lossy(&first.stderr));
    let before = secrets();
    let second = apply();
    assert!(String::from_utf8_lossy(&second.stderr).contains("immutable"), "{second:?}");
    assert_eq!(secrets(), before);

    // Helm itself keeps the secrets by reading them, so the operator can still change the password there.
    let installed = plane.api.get("/api/v1/namespaces/db/secrets/starling-auth").unwrap();
    assert!(installed["immutable"].is_null());
    let warnings = |policy: &Value| items(&policy["status"]["typeChecking"]["expressionWarnings"]).to_vec();
    assert_eq!(plane.api.list(POLICIES).iter().flat_map(warnings).collect::<Vec<_>>(), [] as [Value; 0]);
}
