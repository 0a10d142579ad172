//! Varints, and numbers of any width in bits. Bits fill each byte from its lowest bit on.

pub(crate) fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

pub(crate) fn unzigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

/// The number of bits without leading zeros.
pub(crate) fn width(value: u64) -> u32 {
    u64::BITS - value.leading_zeros()
}

#[inline]
#[doc(hidden)]
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Accepts only the bytes that [`put_varint`] writes.
#[inline]
pub fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for index in 0..10 {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7F) << (7 * index);
        if byte < 0x80 {
            return ((byte > 0 || index == 0) && (byte == 1 || index < 9)).then_some(value);
        }
    }
    None
}

#[inline]
#[doc(hidden)]
pub fn take_length(rest: &mut &[u8]) -> Option<usize> {
    take_varint(rest)?.try_into().ok()
}

fn lowest(value: u64, bits: u32) -> u64 {
    value & u64::MAX.unbounded_shr(u64::BITS - bits)
}

/// The length in bits of the [code](BitWriter::put_code) of a number with this width.
pub(crate) fn code_bits(width: u32, order: u32) -> u32 {
    if width <= order { order + 1 } else { 2 * width - order }
}

#[derive(Default)]
pub(crate) struct BitWriter {
    bytes: Vec<u8>,
    pending: u64,
    pending_bits: u32,
}

impl BitWriter {
    /// Writes the lowest bits of a number, up to 64.
    #[inline]
    pub fn put(&mut self, value: u64, bits: u32) {
        let (value, free_bits) = (lowest(value, bits), u64::BITS - self.pending_bits);
        self.pending |= value << self.pending_bits;
        if bits >= free_bits {
            self.bytes.extend_from_slice(&self.pending.to_le_bytes());
            self.pending = value.unbounded_shr(free_bits);
        }
        self.pending_bits = (self.pending_bits + bits) % u64::BITS;
    }

    /// Writes an exponential Golomb code: a zero for each bit of the number beyond `order`, a one, and the bits that are still unknown.
    #[inline]
    pub fn put_code(&mut self, value: u64, order: u32) {
        let excess = width(value).saturating_sub(order);
        self.put(0, excess);
        self.put(1, 1);
        self.put(value, order + excess.saturating_sub(1));
    }

    /// Writes a count or an index.
    pub fn put_small(&mut self, value: usize) {
        self.put_code(value as u64, 2);
    }

    /// Writes a number of any size.
    pub fn put_wide(&mut self, value: i64) {
        self.put_small(width(zigzag(value)) as usize);
        self.put(zigzag(value), width(zigzag(value)));
    }

    pub fn append_to(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.bytes);
        out.extend_from_slice(&self.pending.to_le_bytes()[..self.pending_bits.div_ceil(8) as usize]);
    }
}

/// Reads zeros beyond the end. [`BitReader::is_at_end`] tells afterwards whether that has happened.
pub(crate) struct BitReader<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> BitReader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        BitReader { bytes, position: 0 }
    }

    #[inline]
    fn peek(&self) -> u64 {
        let rest = self.bytes.get(self.position / 8..).unwrap_or_default();
        let padded = || std::array::from_fn(|index| rest.get(index).copied().unwrap_or(0));
        (u128::from_le_bytes(rest.first_chunk().copied().unwrap_or_else(padded)) >> (self.position % 8)) as u64
    }

    #[inline]
    pub fn take(&mut self, bits: u32) -> u64 {
        let value = lowest(self.peek(), bits);
        self.position += bits as usize;
        value
    }

    /// `order` must be below 64.
    #[inline]
    pub fn take_code(&mut self, order: u32) -> u64 {
        let excess = self.peek().trailing_zeros();
        self.position += excess as usize + 1;
        let bits = (order + excess.saturating_sub(1)).min(63);
        self.take(bits) | u64::from(excess > 0) << bits
    }

    pub fn take_small(&mut self, max: usize) -> Option<usize> {
        usize::try_from(self.take_code(2)).ok().filter(|value| *value <= max)
    }

    pub fn take_wide(&mut self) -> Option<i64> {
        let bits = self.take_small(64)?;
        Some(unzigzag(self.take(bits as u32)))
    }

    pub fn is_at_end(&self) -> bool {
        self.position.div_ceil(8) == self.bytes.len()
    }
}
