//! Chooses how many requests each role may have in flight. Pure.

/// The work that the busy roles together keep in flight for each core of a saturated node, in seconds. Other roles wait about that long.
/// Less work makes the batches smaller and less efficient. 0.2 to 2 ms.
const WORK_PER_CORE_S: f64 = 0.000_5;
/// A role with this many open requests is busy, however cheap they are.
const BUSY_REQUESTS: f64 = 8.0;
/// A role has no window if it has less than this part of all work, and of the work per share of the leading role.
const LIGHT_PART: f64 = 0.1;
/// The factors by which a window changes in one tick.
const GROWTH: f64 = 1.25;
const SHRINKAGE: f64 = 0.6;
/// How much of an imbalance one tick corrects, and the limit of the correction as a logarithm.
const GAIN: f64 = 0.25;
const BALANCE_MAX: f64 = 3.0;
/// The room for distant requests. With more than 1, a window cannot hold a role back until its latency has risen by that factor.
const DISTANT_ROOM: f64 = 1.15;

/// A role's use of the whole datacenter, and its window on this node.
#[derive(Clone, Default)]
pub(super) struct Share {
    pub shares: f64,
    pub cores: f64,
    pub requests_per_s: f64,
    pub is_busy: bool,
    /// Whether the window has held back requests in the last tick.
    pub was_held: bool,
    /// The mean number of requests in flight on this node.
    pub in_flight: f64,
    /// How many of those would be in flight on an idle cluster too, because they wait for another datacenter or for a slow disk.
    pub distant_requests: f64,
    /// With less than one request, the role has a request in flight for that part of the time.
    pub window: Option<f64>,
    /// At least 1. It grows while the window leaves capacity unused.
    scale: f64,
    /// The logarithm of the role's weight among the busy roles. It changes until their work follows their shares.
    balance: f64,
}

impl Share {
    fn work_per_share(&self) -> f64 {
        self.cores.max(1e-9) / self.shares
    }

    /// The window of the only busy role on a saturated node.
    fn base_window(&self, node_cores: f64) -> f64 {
        node_cores * (WORK_PER_CORE_S * self.requests_per_s / self.cores.max(1e-9)).max(1.0)
    }

    fn set_window(&mut self, requests: f64) {
        // When a rival leaves, the scale that made up for a small weight must not multiply the window.
        let excess = self.window.map_or(1.0, |before| requests / (2.0 * before)).clamp(1.0, self.scale);
        self.scale /= excess;
        self.window = Some(requests / excess + DISTANT_ROOM * self.distant_requests);
    }

    /// The number of open requests from which the role would use more capacity.
    pub fn busy_requests(&self, node_cores: f64) -> f64 {
        self.base_window(node_cores).clamp(2.0, BUSY_REQUESTS)
    }
}

/// Sets the windows for the next tick.
pub(super) fn adapt(roles: Vec<&mut Share>, is_saturated: bool, node_cores: f64) {
    let most_cores = roles.iter().map(|role| role.cores).fold(0.0, f64::max);
    let lead = roles
        .iter()
        .filter(|role| role.cores >= LIGHT_PART * most_cores)
        .map(|role| role.work_per_share())
        .fold(0.0, f64::max);
    let all_cores: f64 = roles.iter().map(|role| role.cores).sum();
    let mut rivals = Vec::new();
    for role in roles {
        let (part, base) = (role.work_per_share() / lead, role.base_window(node_cores));
        // A role that had a window keeps it for longer. Otherwise a busy role that falls behind would flood the queues.
        if part.max(role.cores / all_cores) < LIGHT_PART && !(role.window.is_some() && role.is_busy) {
            role.window = None;
            continue;
        }
        if role.window.is_none() {
            (role.scale, role.balance) = (role.in_flight / base, 0.0);
        }
        let factor = match is_saturated && part > 0.5 {
            true => SHRINKAGE,
            false if role.was_held => GROWTH,
            false => 1.0,
        };
        role.scale = (role.scale * factor).max(1.0);
        if role.is_busy || part >= 1.0 && role.cores >= LIGHT_PART * most_cores {
            rivals.push(role);
        } else {
            role.set_window(base * role.scale);
        }
    }
    divide(&mut rivals, node_cores);
}

/// Divides one base window between the roles that compete for the capacity.
fn divide(rivals: &mut [&mut Share], node_cores: f64) {
    let mean = |of: fn(&Share) -> f64| rivals.iter().map(|role| of(role)).sum::<f64>() / rivals.len() as f64;
    let (fair, middle) = (mean(|role| role.work_per_share().ln()), mean(|role| role.balance));
    for role in rivals.iter_mut() {
        let lack = (fair - role.work_per_share().ln()).clamp(-1.0, 1.0);
        role.balance = (role.balance + GAIN * (lack - middle)).clamp(-BALANCE_MAX, BALANCE_MAX);
    }
    let weights: f64 = rivals.iter().map(|role| role.balance.exp()).sum();
    let window = |role: &Share| role.base_window(node_cores) * role.scale * role.balance.exp() / weights;
    rivals.iter_mut().for_each(|role| role.set_window(window(role)));
}

#[cfg(test)]
mod tests {
    use super::*;

    const CORES: f64 = 2.0;

    /// A client with a fixed number of open requests. Each takes CPU time, and may also wait for something else.
    #[derive(Clone, Copy)]
    struct Client {
        shares: f64,
        open: f64,
        work_s: f64,
        wait_s: f64,
    }

    const FLOOD: Client = Client { shares: 1_000.0, open: 2_000.0, work_s: 20e-6, wait_s: 0.0 };
    const SERVICE: Client = Client { open: 1.0, wait_s: 0.002, ..FLOOD };

    /// Models a node with one queue. Returns the cores that each client gets and the wait in that queue, as means after the first two seconds.
    fn run<const N: usize>(clients: [Client; N]) -> ([f64; N], f64) {
        let (mut roles, mut got, mut waited_s) =
            (clients.map(|client| Share { shares: client.shares, ..Share::default() }), [0.0; N], 0.0);
        for tick in 0..240 {
            for (role, client) in roles.iter_mut().zip(clients) {
                role.in_flight = role.window.map_or(client.open, |window| client.open.min(window));
            }
            let rate =
                |role: &Share, client: Client, queue_s: f64| role.in_flight / (client.work_s + client.wait_s + queue_s);
            let used = |queue_s: f64| {
                roles.iter().zip(clients).map(|(role, client)| rate(role, client, queue_s) * client.work_s).sum::<f64>()
            };
            let queue_s = (0..).map(|step| 1e-6 * 1.01_f64.powi(step)).find(|queue_s| used(*queue_s) <= CORES).unwrap();
            let (is_saturated, weight) = (used(queue_s) > 0.9 * CORES, if tick < 40 { 0.0 } else { 1.0 / 200.0 });
            waited_s += weight * queue_s;
            for ((role, client), got) in roles.iter_mut().zip(clients).zip(&mut got) {
                role.requests_per_s = rate(role, client, queue_s);
                role.cores = role.requests_per_s * client.work_s;
                (role.was_held, role.is_busy) =
                    (role.in_flight < client.open, client.open >= role.busy_requests(CORES));
                *got += weight * role.cores;
            }
            adapt(roles.iter_mut().collect(), is_saturated, CORES);
        }
        (got, waited_s)
    }

    #[test]
    fn work_follows_the_shares_whatever_the_requests_cost() {
        let (scans, few) = (Client { work_s: 0.005, ..FLOOD }, Client { open: 32.0, ..FLOOD });
        for (high, low) in [(FLOOD, FLOOD), (scans, scans), (scans, FLOOD), (few, FLOOD)] {
            let ([high, low], _) = run([Client { shares: 300.0, ..high }, Client { shares: 100.0, ..low }]);
            assert!((2.5..3.5).contains(&(high / low)) && high + low > 0.95 * CORES, "{high} and {low} cores");
        }
    }

    #[test]
    fn a_flood_gets_the_free_capacity_and_leaves_a_short_queue() {
        let ([flood, _], waited_s) = run([Client { shares: 1.0, ..FLOOD }, SERVICE]);
        assert!(flood > 0.95 * CORES && waited_s < 0.002, "{flood} cores, {waited_s} s");
        let ([distant, _], _) = run([Client { wait_s: 0.08, open: 20_000.0, ..FLOOD }, SERVICE]);
        assert!(distant > 0.75 * CORES, "{distant} cores");
    }

    #[test]
    fn a_small_role_with_few_shares_does_not_free_a_flood() {
        let (_, waited_s) = run([FLOOD, Client { shares: 1.0, ..SERVICE }]);
        assert!(waited_s < 0.002, "{waited_s} s");
    }

    #[test]
    fn saturation_elsewhere_does_not_hold_back_requests_that_only_wait() {
        let mut role = Share {
            shares: 1.0,
            cores: 0.2,
            requests_per_s: 1e4,
            in_flight: 800.0,
            distant_requests: 800.0,
            ..Share::default()
        };
        (0..100).for_each(|_| adapt(vec![&mut role], true, CORES));
        assert!(role.window > Some(900.0));
    }
}
