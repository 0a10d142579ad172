//! Certificates, logins, guardrails, the limits of roles, and the audit log.

use std::fmt;
use std::sync::atomic::Ordering;

use starling_assembly::Depth;

use super::page::Page;
use crate::server::machine::audit_log::WAITING_MAX;
use crate::server::native::NativeServer;
use crate::server::platform::world::World;

pub(super) fn write(page: &mut Page<'_>, native: &NativeServer, world: &World) -> fmt::Result {
    let certificates = [("nodes", world.links.certificate_expiry_s()), ("clients", native.certificate_expiry_s())];
    page.gauges(
        "certificate_expiry_seconds",
        "When the certificate in use expires, as a Unix time. The label `of` is `nodes` or `clients`. The \
         node loads a new certificate from its files automatically.",
        certificates.into_iter().filter_map(|(of, expiry_s)| Some(([("of", of)], expiry_s?))),
    )?;
    let (logins, passwords) = (&native.figures, &world.passwords);
    page.counter("native_logins", "Successful client logins.", logins.logins.load(Ordering::Relaxed))?;
    page.counter(
        "native_logins_refused",
        "Refused client logins. The audit log has the reasons.",
        logins.logins_refused.load(Ordering::Relaxed),
    )?;
    page.counter(
        "passwords_wrong",
        "Wrong passwords, from CQL clients and on the admin API. If this rises, somebody is guessing \
         passwords or an application uses an old one.",
        passwords.failed.load(Ordering::Relaxed),
    )?;
    let violations = native.node.guardrail_violations().into_iter();
    page.counters(
        "guardrail_violations",
        "Requests that have violated a guardrail. The outcome is `warned`, `unenforced` or `refused`.",
        violations.map(|(guardrail, outcome, count)| ([("guardrail", guardrail), ("outcome", outcome)], count)),
    )?;
    write_limits(page, native)?;
    page.bounded(
        "passwords",
        "Passwords that wait to be checked. At the limit, logins are refused.",
        passwords.depth(),
    )?;
    let (written, lost, depth) = match &world.audit {
        Some(audit) => {
            let figures = audit.figures();
            (figures.written.load(Ordering::Relaxed), figures.lost.load(Ordering::Relaxed), audit.depth())
        }
        None => (0, 0, Depth::new(0, WAITING_MAX)),
    };
    page.counter("audit_events", "Events written to the audit log.", written)?;
    page.counter("audit_events_lost", "Audit events dropped because the queue was full.", lost)?;
    page.bounded("audit_events_waiting", "Audit events that wait to be written.", depth)
}

/// The metrics need no login, so they name no role.
fn write_limits(page: &mut Page<'_>, native: &NativeServer) -> fmt::Result {
    let workloads = native.node.workloads();
    let refusals = [("role", &workloads.refused_by_rate), ("partition", &workloads.refused_by_partition)];
    page.counters(
        "rate_limit_refusals",
        "Requests that a rate limit has refused. The limit is `role` or `partition`.",
        refusals.map(|(limit, count)| ([("limit", limit)], count.load(Ordering::Relaxed))),
    )?;
    page.counter(
        "rate_limit_overflows",
        "Times that a rate limit had no room to count a key. The limit is then less strict.",
        workloads.limiter.overflows.load(Ordering::Relaxed),
    )?;
    page.gauge(
        "roles_held_to_shares",
        "Roles that are held to their shares because the datacenter is saturated.",
        native.fairness.limited_roles.load(Ordering::Relaxed) as u64,
    )
}
