//! What is in `deploy`. The chart runs on the real control plane of Kubernetes: etcd, API server, controllers and scheduler run as
//! processes. In place of the kubelets, `machines` runs each pod as a process in a network namespace of its own.

mod api;
mod compose;
mod control_plane;
mod machines;
mod manifests;
mod pod;
mod rehearsal;
