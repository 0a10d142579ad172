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
        "When the certificate in use expires, since 1970.",
        certificates.into_iter().filter_map(|(of, expiry_s)| Some(([("of", of)], expiry_s?))),
    )?;
    let (logins, passwords) = (&native.figures, &world.passwords);
    page.counter("native_logins", "Clients that have logged in.", logins.logins.load(Ordering::Relaxed))?;
    page.counter("native_logins_refused", "Logins that were refused.", logins.logins_refused.load(Ordering::Relaxed))?;
    page.counter(
        "passwords_wrong",
        "Wrong passwords, also through the admin API.",
        passwords.failed.load(Ordering::Relaxed),
    )?;
    let violations = native.node.guardrail_violations().into_iter();
    page.counters(
        "guardrail_violations",
        "Requests that have violated a guardrail.",
        violations.map(|(guardrail, outcome, count)| ([("guardrail", guardrail), ("outcome", outcome)], count)),
    )?;
    write_limits(page, native)?;
    page.bounded("passwords", "Passwords that wait to be checked.", passwords.depth())?;
    let (written, lost, depth) = match &world.audit {
        Some(audit) => {
            let figures = audit.figures();
            (figures.written.load(Ordering::Relaxed), figures.lost.load(Ordering::Relaxed), audit.depth())
        }
        None => (0, 0, Depth::new(0, WAITING_MAX)),
    };
    page.counter("audit_events", "Events in the audit log.", written)?;
    page.counter("audit_events_lost", "Events not written: too many waited.", lost)?;
    page.bounded("audit_events_waiting", "Events that wait to be written.", depth)
}

/// The metrics need no login, so they name no role.
fn write_limits(page: &mut Page<'_>, native: &NativeServer) -> fmt::Result {
    let workloads = native.node.workloads();
    let refusals = [("role", &workloads.refused_by_rate), ("partition", &workloads.refused_by_partition)];
    page.counters(
        "rate_limit_refusals",
        "Requests that a rate limit has refused.",
        refusals.map(|(limit, count)| ([("limit", limit)], count.load(Ordering::Relaxed))),
    )?;
    page.counter(
        "rate_limit_overflows",
        "Times that a rate limit had no room to count a key.",
        workloads.limiter.overflows.load(Ordering::Relaxed),
    )?;
    page.gauge(
        "roles_held_to_shares",
        "Roles that are held to their shares.",
        native.fairness.limited_roles.load(Ordering::Relaxed) as u64,
    )
}
