//! Reads text as people save it: with or without a BOM, as UTF-8, UTF-16 or Windows-1252, and perhaps gzipped.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use flate2::read::MultiGzDecoder;

const BUFFER_BYTES: usize = 64 << 10;
const GZIP: &[u8] = b"\x1f\x8b";
pub(crate) const PARQUET: &[u8] = b"PAR1";

/// How files begin that are not text, and what to do with each.
const BINARY: &[(&[u8], &str)] = &[
    (b"PK\x03\x04", "this is a ZIP archive or a spreadsheet (.xlsx, .ods); unpack it, or save it as CSV"),
    (b"\xd0\xcf\x11\xe0", "this is an Excel workbook (.xls); save it as CSV"),
    (b"\x28\xb5\x2f\xfd", "this file is compressed with Zstandard; only gzip is supported"),
    (b"\xfd7zX", "this file is compressed with xz; only gzip is supported"),
    (b"\xff\xfe\0\0", "this file is in UTF-32; save it as UTF-8"),
    (b"\0\0\xfe\xff", "this file is in UTF-32; save it as UTF-8"),
];

/// The encoding with a name such as `latin1` or `utf8`.
pub(crate) fn encoding_named(name: &str) -> Result<&'static Encoding, String> {
    let label = name.to_lowercase().replace("-sig", "").replace("latin-1", "latin1");
    let found =
        [label.clone(), label.replace('_', "-")].into_iter().find_map(|label| Encoding::for_label(label.as_bytes()));
    found.ok_or_else(|| format!("{name} is not a known encoding"))
}

/// Bytes whose beginning has been looked at.
pub(crate) struct Opened<'a> {
    /// The first four bytes, unless the input or its first line is shorter.
    pub beginning: Vec<u8>,
    pub was_gzipped: bool,
    /// All bytes, including the beginning.
    pub bytes: Box<dyn Read + 'a>,
}

/// Looks at the beginning of the input, and unpacks it if it is gzipped.
pub(crate) fn open<'a>(raw: impl Read + 'a) -> io::Result<Opened<'a>> {
    let opened = peek(Box::new(raw))?;
    if !opened.beginning.starts_with(GZIP) {
        return Ok(opened);
    }
    Ok(Opened { was_gzipped: true, ..peek(Box::new(MultiGzDecoder::new(opened.bytes)))? })
}

fn peek<'a>(raw: Box<dyn Read + 'a>) -> io::Result<Opened<'a>> {
    let (mut rest, mut beginning) = (BufReader::with_capacity(BUFFER_BYTES, raw), Vec::new());
    rest.by_ref().take(4).read_until(b'\n', &mut beginning)?;
    Ok(Opened { bytes: Box::new(Cursor::new(beginning.clone()).chain(rest)), beginning, was_gzipped: false })
}

/// Converts text to UTF-8. A BOM decides the encoding; then the encoding that was given; then the first bytes that are not
/// ASCII.
pub(crate) struct Text<'a> {
    name: String,
    bytes: Box<dyn Read + 'a>,
    /// `None` while all bytes have been ASCII.
    decoder: Option<Decoder>,
    undecoded: Vec<u8>,
    decoded: Cursor<Vec<u8>>,
    /// Reported after the text before it has been read.
    problem: Option<String>,
    is_at_end: bool,
    /// Whether Windows-1252 is a guess, and no UTF-8 has been reported since.
    doubts_guess: bool,
    pub has_bom: bool,
}

impl<'a> Text<'a> {
    pub fn new(name: &str, opened: Opened<'a>, given: Option<&'static Encoding>) -> Text<'a> {
        let beginning = &opened.beginning[..];
        let by_bom = Encoding::for_bom(beginning).map(|(encoding, _)| encoding);
        let by_zeros = match beginning {
            [1..=255, 0, 1..=255, 0] | [b'\n', 0, ..] => Some(UTF_16LE),
            [0, 1..=255, 0, 1..=255] | [0, b'\n'] => Some(UTF_16BE),
            _ => None,
        };
        Text {
            name: name.to_owned(),
            decoder: by_bom.or(given).or(by_zeros).map(Encoding::new_decoder_with_bom_removal),
            problem: BINARY.iter().find(|(magic, _)| beginning.starts_with(magic)).map(|(_, text)| (*text).to_owned()),
            bytes: opened.bytes,
            undecoded: Vec::new(),
            decoded: Cursor::default(),
            is_at_end: false,
            doubts_guess: false,
            has_bom: by_bom.is_some(),
        }
    }

    /// Reads and converts the next bytes.
    fn refill(&mut self) -> io::Result<()> {
        let kept = self.undecoded.len();
        self.undecoded.resize(kept + BUFFER_BYTES, 0);
        let read = self.bytes.read(&mut self.undecoded[kept..]);
        self.undecoded.truncate(kept + *read.as_ref().unwrap_or(&0));
        self.is_at_end = read? == 0;
        if self.decoder.is_none() && !self.undecoded.is_ascii() {
            let Some(encoding) = guess(&self.undecoded, self.is_at_end) else { return Ok(()) };
            self.doubts_guess = encoding != UTF_8;
            if self.doubts_guess {
                eprintln!("Note: {} is not UTF-8, so it is read as Windows-1252", self.name);
            }
            self.decoder = Some(encoding.new_decoder_without_bom_handling());
        }
        if let Some(letter) = self.doubts_guess.then(|| utf8_letter(&self.undecoded)).flatten() {
            self.doubts_guess = false;
            let misread = WINDOWS_1252.decode_without_bom_handling(letter.as_bytes()).0;
            eprintln!(
                "Note: {} seems to be partly UTF-8: its {letter} is read as {misread}. Save all of it as UTF-8",
                self.name
            );
        }
        let Some(decoder) = &mut self.decoder else {
            self.decoded = Cursor::new(std::mem::take(&mut self.undecoded));
            return Ok(());
        };
        let room = decoder.max_utf8_buffer_length_without_replacement(self.undecoded.len());
        let mut decoded = String::with_capacity(room.unwrap_or_default());
        let (result, _) = decoder.decode_to_string_without_replacement(&self.undecoded, &mut decoded, self.is_at_end);
        if result != DecoderResult::InputEmpty {
            let encoding = decoder.encoding().name();
            self.problem = Some(format!(
                "the text is not valid {encoding}; it may mix encodings, or have another one. Save it as UTF-8, or name its encoding, \
                 as in ENCODING = 'windows-1252' for COPY and --encoding windows-1252 for a script"
            ));
        }
        self.undecoded.clear();
        self.decoded = Cursor::new(decoded.into_bytes());
        Ok(())
    }
}

/// The encoding of bytes that are not all ASCII; `None` if more bytes are needed.
fn guess(bytes: &[u8], is_at_end: bool) -> Option<&'static Encoding> {
    match std::str::from_utf8(bytes) {
        Err(error) if bytes[..error.valid_up_to()].is_ascii() => {
            (error.error_len().is_some() || is_at_end).then_some(WINDOWS_1252)
        }
        _ => Some(UTF_8),
    }
}

/// The first Latin letter with an accent that these bytes have in UTF-8. Windows-1252 hardly ever has such a pair of bytes.
fn utf8_letter(bytes: &[u8]) -> Option<String> {
    let mut characters = bytes.utf8_chunks().flat_map(|chunk| chunk.valid().chars());
    characters.find(|letter| ('À'..='ÿ').contains(letter)).map(String::from)
}

impl BufRead for Text<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.decoded.fill_buf()?.is_empty() {
            match &self.problem {
                Some(problem) => return Err(io::Error::new(io::ErrorKind::InvalidData, problem.clone())),
                None if self.is_at_end => break,
                None => self.refill()?,
            }
        }
        self.decoded.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        self.decoded.consume(count);
    }
}

impl Read for Text<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        read_buffered(self, buffer)
    }
}

/// `Read::read` for a type that implements `BufRead` itself.
pub(crate) fn read_buffered(reader: &mut impl BufRead, buffer: &mut [u8]) -> io::Result<usize> {
    let count = reader.fill_buf()?.read(buffer)?;
    reader.consume(count);
    Ok(count)
}

/// The whole text of a file. The error names the file.
pub(crate) fn read_file(path: &Path, encoding: Option<&'static Encoding>) -> Result<String, String> {
    let name = path.display().to_string();
    let opened = File::open(path).and_then(open).map_err(|error| format!("{name}: {error}"))?;
    let mut bytes = Vec::new();
    match Text::new(&name, opened, encoding).read_to_end(&mut bytes) {
        Ok(_) => String::from_utf8(bytes).map_err(|error| format!("{name}: {error}")),
        Err(error) if bytes.is_empty() => Err(format!("{name}: {error}")),
        Err(error) => Err(format!("{name}:{}: {error}", bytes.split(|byte| *byte == b'\n').count())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives one byte at a time, like a slow pipe.
    struct Trickle<'a>(&'a [u8]);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            (&mut self.0).take(1).read(buffer)
        }
    }

    fn decoded(bytes: impl Read, given: Option<&'static Encoding>) -> io::Result<String> {
        io::read_to_string(Text::new("test", open(bytes)?, given))
    }

    #[test]
    fn common_encodings_give_the_same_text() -> io::Result<()> {
        let text = "SELECT 'Grüße €';\n";
        let utf16 =
            |bytes: fn(u16) -> [u8; 2], bom: &str| format!("{bom}{text}").encode_utf16().flat_map(bytes).collect();
        let mut gzipped = Vec::new();
        flate2::read::GzEncoder::new(text.as_bytes(), flate2::Compression::fast()).read_to_end(&mut gzipped)?;
        let saved: [Vec<u8>; 8] = [
            text.into(),
            format!("\u{feff}{text}").into(),
            WINDOWS_1252.encode(text).0.into(),
            utf16(u16::to_le_bytes, "\u{feff}"),
            utf16(u16::to_be_bytes, "\u{feff}"),
            utf16(u16::to_le_bytes, ""),
            utf16(u16::to_be_bytes, ""),
            gzipped,
        ];
        for bytes in saved {
            assert_eq!(decoded(&bytes[..], None)?, text, "{bytes:?}");
            assert_eq!(decoded(Trickle(&bytes), None)?, text, "{bytes:?}");
        }
        assert_eq!(decoded(&b"caf\xe9"[..], None)?, "café");
        assert_eq!(decoded(&b"\xc4\xe0"[..], encoding_named("cp1251").ok())?, "Да");
        Ok(())
    }

    #[test]
    fn what_is_not_text_is_named() {
        for (bytes, part) in [(&b"\xc3\xa4 and \xe4"[..], "mix encodings"), (b"PK\x03\x04...", "save it as CSV")] {
            assert!(decoded(bytes, None).is_err_and(|error| error.to_string().contains(part)), "{part}");
        }
    }
}
