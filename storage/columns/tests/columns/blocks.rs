//! Builds blocks as RocksDB does, of rows as `storage/model/src/format/row.rs` describes them.

pub type Entries = Vec<(Vec<u8>, Vec<u8>)>;

pub fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    [bytes, vec![value as u8]].concat()
}

pub fn block(entries: &Entries) -> Vec<u8> {
    let (mut bytes, mut restarts) = (Vec::new(), Vec::new());
    for run in entries.chunks(16) {
        restarts.push(bytes.len() as u32);
        let mut last: &[u8] = &[];
        for (key, value) in run {
            let shared = key.iter().zip(last).take_while(|(a, b)| a == b).count();
            bytes
                .extend([shared, key.len() - shared, value.len()].into_iter().flat_map(|length| varint(length as u64)));
            bytes.extend(key[shared..].iter().chain(value));
            last = key;
        }
    }
    restarts.push(restarts.len() as u32);
    [bytes, restarts.iter().flat_map(|number| number.to_le_bytes()).collect()].concat()
}

pub fn key(partition: u8, clustering: &[u8], sequence: u64) -> Vec<u8> {
    [&[0, 0, 4, 0, 0, 0, 0, 0][..], &[partition | 1; 24], &[0, 1], clustering, &(sequence << 8 | 1).to_le_bytes()]
        .concat()
}

/// An inserted row. `None` is a null.
pub fn row(timestamp_us: u64, ttl_s: u64, values: &[Option<Vec<u8>>]) -> Vec<u8> {
    let expiry =
        if ttl_s > 0 { [varint(ttl_s), varint((timestamp_us / 1_000_000 + ttl_s) << 1)].concat() } else { Vec::new() };
    let flags = if ttl_s > 0 { 0x0B } else { 0x09 };
    let mut row = [&[1, 1, flags][..], &varint(timestamp_us << 1), &expiry, &[values.len() as u8]].concat();
    for (column, value) in (2..).zip(values) {
        row.extend(match value {
            Some(value) => {
                [&[column, 2, u8::from(ttl_s > 0)][..], &expiry, &varint(value.len() as u64), value].concat()
            }
            None => [vec![column, 2, 2], varint((timestamp_us / 1_000_000) << 1), varint(timestamp_us)].concat(),
        });
    }
    row
}

struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 24) % limit
    }
}

/// Sensor readings with jitter in their times, and values that drift.
pub fn readings(is_descending: bool) -> Entries {
    let (mut random, mut temperature, mut humidity) = (Random(1), 200, 500);
    let reading = |number: u64| {
        let at_ms = 1_800_000_000_000 + if is_descending { 400 - number } else { number } * 10_000 + random.below(32);
        (temperature, humidity) =
            (temperature + random.below(4) - random.below(4), humidity + random.below(2) - random.below(2));
        let values = [
            (temperature as f64 / 10.0).to_be_bytes().to_vec(),
            (humidity as f32 / 10.0).to_be_bytes().to_vec(),
            vec![0, 0, 0, 99],
        ];
        let clustering = [0x40]
            .into_iter()
            .chain((at_ms | 1 << 63).to_be_bytes())
            .map(|byte| if is_descending { !byte } else { byte });
        (key(7, &Vec::from_iter(clustering), 0), row(at_ms * 1_000 + random.below(4_096), 86_400, &values.map(Some)))
    };
    (0..400).map(reading).collect()
}

/// Messages of several partitions with timeuuids, texts and nulls, among deleted keys and values that are no rows.
pub fn messages() -> Entries {
    const WORDS: [&str; 8] = ["the", "order", "has", "left", "our", "warehouse", "today", "thanks"];
    let (mut random, mut at_us) = (Random(2), 1_800_000_000_000_000);
    let message = |number: u64| {
        at_us += random.below(90_000_000);
        let ticks = 1 << 60 | (at_us * 10);
        let id = [(ticks << 32 | (ticks >> 16 & 0xFFFF_0000) | ticks >> 48).to_be_bytes(), [0x80; 8]].concat();
        let text = Vec::from_iter((0..random.below(20)).map(|_| WORDS[random.below(8) as usize])).join(" ");
        let author = WORDS.get(random.below(12) as usize).map(|name| name.as_bytes().to_vec());
        let value = match number {
            50 => Vec::new(),
            51 => b"\xFEdamaged".to_vec(),
            _ => row(at_us, 0, &[Some(id), author, Some(text.into_bytes())]),
        };
        (
            key(
                number as u8 / 70 * 2,
                &[&b"\x40inbox\x00\x01\x40"[..], &ticks.to_be_bytes(), &[0; 8]].concat(),
                number,
            ),
            value,
        )
    };
    (0..200).map(message).collect()
}
