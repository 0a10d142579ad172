//! Compression of a lane. All its compressed frames are parts of one Zstandard stream, so even a single small message profits from
//! the messages before it.
//!
//! A compressed frame has a length (u32, little endian), the byte [`COMPRESSED`], and a flushed part of that stream. The part holds
//! the next bytes of ordinary frames, up to 64 KiB. An ordinary frame may span several compressed frames, and nothing else comes between
//! those. The stream's window is 128 KiB. Only the data and bulk lanes carry compressed frames, since format version 7.

use std::io::{self, Write};

use bytes::{Buf, BytesMut};
use starling_message::Stamped;
use zstd::stream::raw::{CParameter, DParameter, Decoder, Operation};
use zstd::stream::write::Encoder;

use crate::lane::{BUFFER_KEPT_BYTES, HEADER_BYTES, take_frame};

/// Stands in the place of the format version in a compressed frame.
const COMPRESSED: u8 = 0xff;
/// Maximum size of the content of a compressed frame, in bytes. It limits how long one frame keeps a thread.
pub(crate) const CONTENT_MAX_BYTES: usize = 64 << 10;
/// Maximum size of a compressed frame, in bytes. Data that does not compress grows by much less.
const FRAME_MAX_BYTES: usize = CONTENT_MAX_BYTES + 1_024;
/// Both nodes keep the last 2^17 bytes of a lane.
const WINDOW_LOG: u32 = 17;
/// The fastest level of Zstandard that also encodes single bytes by their frequency.
const LEVEL: i32 = 1;

/// Makes the compressed frames of one lane.
pub(crate) struct Compressor {
    encoder: Encoder<'static, Vec<u8>>,
}

impl Compressor {
    pub fn new() -> io::Result<Self> {
        let mut encoder = Encoder::new(Vec::new(), LEVEL)?;
        encoder.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
        Ok(Compressor { encoder })
    }

    /// The frame for the next bytes of the lane, which are at most [`CONTENT_MAX_BYTES`].
    pub fn frame(&mut self, content: &[u8]) -> io::Result<&[u8]> {
        let frame = self.encoder.get_mut();
        frame.clear();
        frame.extend_from_slice(&[0, 0, 0, 0, COMPRESSED]);
        self.encoder.write_all(content)?;
        self.encoder.flush()?;
        let frame = self.encoder.get_mut();
        let length = (frame.len() - 4) as u32;
        frame[..4].copy_from_slice(&length.to_le_bytes());
        Ok(frame)
    }
}

/// Turns the bytes that arrive on a lane into messages.
#[derive(Default)]
pub(crate) struct LaneReader {
    arrived: BytesMut,
    /// The content of compressed frames that is not taken yet.
    content: BytesMut,
    /// Made for the first compressed frame.
    decoder: Option<Decoder<'static>>,
    /// Room for the content of one frame.
    scratch: Vec<u8>,
}

impl LaneReader {
    pub fn add(&mut self, bytes: &[u8]) {
        self.arrived.extend_from_slice(bytes);
    }

    /// The next message, and its size in bytes without compression. `None` if more bytes have to arrive first.
    pub fn next_message(&mut self) -> anyhow::Result<Option<(Stamped, usize)>> {
        loop {
            if let Some(message) = take_sized(&mut self.content)? {
                return Ok(Some(message));
            }
            match self.arrived.first_chunk::<HEADER_BYTES>() {
                Some(&[a, b, c, d, COMPRESSED]) => {
                    let size_bytes = 4 + u32::from_le_bytes([a, b, c, d]) as usize;
                    anyhow::ensure!(
                        (HEADER_BYTES..=FRAME_MAX_BYTES).contains(&size_bytes),
                        "a compressed frame has {size_bytes} bytes"
                    );
                    if self.arrived.len() < size_bytes {
                        return Ok(None);
                    }
                    self.decompress(size_bytes)?;
                }
                Some(_) if !self.content.is_empty() => anyhow::bail!("a compressed message is cut off"),
                _ => return take_sized(&mut self.arrived),
            }
        }
    }

    /// Frees the memory that a burst has left.
    pub fn shrink(&mut self) {
        for buffer in [&mut self.arrived, &mut self.content] {
            if buffer.is_empty() && buffer.capacity() > BUFFER_KEPT_BYTES {
                *buffer = BytesMut::new();
            }
        }
    }

    /// Moves the first frame, which is compressed and has this size, to `content`.
    fn decompress(&mut self, size_bytes: usize) -> anyhow::Result<()> {
        let decoder = match &mut self.decoder {
            Some(decoder) => decoder,
            None => {
                let mut decoder = Decoder::new()?;
                decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG))?;
                // The spare byte shows that a frame has too much content.
                self.scratch = vec![0; CONTENT_MAX_BYTES + 1];
                self.decoder.insert(decoder)
            }
        };
        let input = &self.arrived[HEADER_BYTES..size_bytes];
        let status = decoder.run_on_buffers(input, &mut self.scratch)?;
        anyhow::ensure!(
            status.bytes_read == input.len() && status.bytes_written <= CONTENT_MAX_BYTES,
            "a compressed frame has too much content"
        );
        self.content.extend_from_slice(&self.scratch[..status.bytes_written]);
        self.arrived.advance(size_bytes);
        Ok(())
    }
}

fn take_sized(buffer: &mut BytesMut) -> anyhow::Result<Option<(Stamped, usize)>> {
    let before = buffer.len();
    Ok(take_frame(buffer)?.map(|message| (message, before - buffer.len())))
}

#[cfg(test)]
mod tests {
    use starling_format::FormatVersion;
    use starling_message::{OperationId, Payload, PeerMessage, ReplicaAnswer, ReplyTo};

    use super::*;
    use crate::lane::append_frame;

    /// A message whose payload does not compress.
    fn noise(size_bytes: usize) -> Stamped {
        let words = std::iter::successors(Some(size_bytes as u64), |word| {
            Some(word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1))
        });
        let payload: Vec<u8> = words.map(|word| (word >> 56) as u8).take(size_bytes).collect();
        let reply_to = ReplyTo { operation: OperationId(1), leg: 0 };
        Stamped {
            stamp: 1,
            message: PeerMessage::Answer { reply_to, answer: ReplicaAnswer::Data(Payload(payload.into())) },
        }
    }

    fn plain(message: &Stamped) -> Vec<u8> {
        let mut frame = Vec::new();
        append_frame(FormatVersion::NEWEST, message, &mut frame).unwrap();
        frame
    }

    fn error_of(bytes: &[u8]) -> String {
        let mut reader = LaneReader::default();
        reader.add(bytes);
        reader.next_message().unwrap_err().to_string()
    }

    #[test]
    fn plain_and_compressed_messages_arrive_in_order_however_the_bytes_are_cut() {
        let messages = [0, 10, 300_000, 5, 70_000, 1].map(noise);
        let (mut compressor, mut lane) = (Compressor::new().unwrap(), Vec::new());
        for (number, frame) in messages.iter().map(plain).enumerate() {
            match number % 3 {
                0 => lane.extend(frame),
                _ => frame.chunks(CONTENT_MAX_BYTES).for_each(|part| lane.extend(compressor.frame(part).unwrap())),
            }
        }
        for piece_bytes in [1, 1_200, lane.len()] {
            let (mut reader, mut arrived) = (LaneReader::default(), Vec::new());
            for piece in lane.chunks(piece_bytes) {
                reader.add(piece);
                arrived.extend(std::iter::from_fn(|| reader.next_message().unwrap()).map(|(message, _)| message));
            }
            assert!(arrived == messages, "in pieces of {piece_bytes} bytes");
        }
    }

    #[test]
    fn a_message_profits_from_the_messages_before_it() {
        let (mut compressor, frame) = (Compressor::new().unwrap(), plain(&noise(1_000)));
        assert!(compressor.frame(&frame).unwrap().len() > 1_000);
        assert!(compressor.frame(&frame).unwrap().len() < 50);
    }

    #[test]
    fn invalid_frames_are_refused() {
        assert!(error_of(&[0xff; 5]).contains("bytes"));
        assert!(error_of(&[0, 0, 0, 0, COMPRESSED]).contains("4 bytes"));
        assert!(!error_of(&[9, 0, 0, 0, COMPRESSED, 1, 2, 3, 4, 5, 6, 7, 8]).is_empty());
        assert!(error_of(Compressor::new().unwrap().frame(&vec![0; 10 << 20]).unwrap()).contains("too much content"));
        let frame = plain(&noise(100));
        let cut_off = [Compressor::new().unwrap().frame(&frame[..50]).unwrap(), &frame].concat();
        assert!(error_of(&cut_off).contains("cut off"));
    }
}
