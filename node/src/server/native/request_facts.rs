//! The facts that a response needs about its request. They travel as the number in the request's ticket.

#[derive(Default)]
pub(super) struct RequestFacts {
    pub stream: i16,
    pub is_traced: bool,
    /// Whether the client wants a timestamp.
    pub is_stamped: bool,
    /// Set if the request counts in its role's window.
    pub pass_tick: Option<u8>,
    /// Set when a transaction has ended: whether its condition held.
    pub is_applied: Option<bool>,
    /// The memory that is released with the response.
    pub request_bytes: usize,
}

impl RequestFacts {
    pub fn pack(&self) -> u64 {
        (self.request_bytes as u64) << 29
            | self.is_applied.map_or(0, |is_applied| u64::from(is_applied) << 28 | 1 << 27)
            | self.pass_tick.map_or(0, |tick| u64::from(tick) << 19 | 1 << 18)
            | u64::from(self.is_stamped) << 17
            | u64::from(self.is_traced) << 16
            | u64::from(self.stream as u16)
    }

    pub fn unpack(number: u64) -> RequestFacts {
        let is_set = |bit: u32| number >> bit & 1 == 1;
        RequestFacts {
            stream: number as i16,
            is_traced: is_set(16),
            is_stamped: is_set(17),
            pass_tick: is_set(18).then_some((number >> 19) as u8),
            is_applied: is_set(27).then_some(is_set(28)),
            request_bytes: (number >> 29) as usize,
        }
    }
}
