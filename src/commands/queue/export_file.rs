//! The file format of `queue export`: JSON lines. The first line is a header, each following line is a message record,
//! and the last line is a trailer with a checksum.
//!
//! ```text
//! {"format":"mqbridge queue export","version":1,"queue":"private$\\orders;failed","queue_manager":"…","exported_at":"…"}
//! {"priority":3,"received_at":1764500000,"marks":0,"reason":{…},"crc32":"…","frame":"…"}
//! {"messages":1,"bytes":420,"sha256":"… of every byte before this line"}
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::import_error::ImportFileError;
use crate::admin::queues::record;
use crate::admin::socket::MAX_LINE;
use crate::text::Hex;

const FORMAT: &str = "mqbridge queue export";
pub(super) const VERSION: u32 = 1;
/// A file of another kind is refused after this many bytes, although a record may be far longer.
const MAX_HEADER: u64 = 1 << 20;
/// A longer line is measured before it is read, so that an endless one does not fill the memory.
const LONG_LINE: u64 = 8 << 20;
const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// The header line of an export file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ExportHeader {
    format: String,
    version: u32,
    /// The queue that was exported.
    pub(super) queue: String,
    /// The queue manager that owns that queue.
    pub(super) queue_manager: String,
    /// Time of the export (RFC 3339).
    pub(super) exported_at: String,
}

/// The trailer line of an export file.
#[derive(Debug, Serialize, Deserialize)]
struct ExportTrailer {
    messages: u64,
    bytes: u64,
    sha256: String,
}

/// Writes an export file under a temporary name until [`ExportWriter::finish`] is called.
pub(super) struct ExportWriter {
    path: PathBuf,
    beside: PathBuf,
    file: BufWriter<File>,
    hash: Sha256,
    messages: u64,
    bytes: u64,
    finished: bool,
}

impl ExportWriter {
    /// Starts a file that only its owner can read. Fails if `path` exists.
    pub(super) fn create(path: &Path, queue: String, queue_manager: String, now: String) -> io::Result<Self> {
        let Some(name) = path.file_name() else {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the path has no file name"));
        };
        if path.exists() {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, "the file already exists and is not replaced"));
        }
        let beside = path.with_file_name(format!(".{}.{}.part", name.to_string_lossy(), std::process::id()));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&beside)?;
        let mut writer = Self {
            path: path.to_owned(),
            beside,
            file: BufWriter::new(file),
            hash: Sha256::new(),
            messages: 0,
            bytes: 0,
            finished: false,
        };
        let head = ExportHeader { format: FORMAT.to_owned(), version: VERSION, queue, queue_manager, exported_at: now };
        writer.line(&serde_json::to_string(&head)?)?;
        Ok(writer)
    }

    /// Validates and appends a record received from the bridge.
    pub(super) fn add(&mut self, record: &Value) -> io::Result<()> {
        let line = record.to_string();
        let checked = record::read(line.as_bytes()).map_err(|why| io::Error::other(format!("a record {why}")))?;
        self.messages += 1;
        self.bytes += checked.frame.len() as u64;
        self.line(&line)
    }

    fn line(&mut self, text: &str) -> io::Result<()> {
        for part in [text.as_bytes(), b"\n"] {
            self.hash.update(part);
            self.file.write_all(part)?;
        }
        Ok(())
    }

    /// Writes the trailer, syncs the file and gives it its final name. Returns the message and byte counts.
    pub(super) fn finish(mut self) -> io::Result<(u64, u64)> {
        let tail = ExportTrailer {
            messages: self.messages,
            bytes: self.bytes,
            sha256: Hex(&self.hash.clone().finalize()).to_string(),
        };
        writeln!(self.file, "{}", serde_json::to_string(&tail)?)?;
        self.file.flush()?;
        self.file.get_ref().sync_all()?;
        // Unlike a rename, a link never replaces a file that was created in the meantime.
        fs::hard_link(&self.beside, &self.path)?;
        fs::remove_file(&self.beside)?;
        self.finished = true;
        let directory = self.path.parent().filter(|directory| !directory.as_os_str().is_empty());
        File::open(directory.unwrap_or_else(|| Path::new(".")))?.sync_all()?;
        Ok((self.messages, self.bytes))
    }
}

impl Drop for ExportWriter {
    fn drop(&mut self) {
        if !self.finished {
            // If removal fails, the `.part` suffix shows that the file is incomplete.
            let _ = fs::remove_file(&self.beside);
        }
    }
}

/// An export file whose records and checksum have been verified.
#[derive(Debug)]
pub(super) struct VerifiedExport {
    pub(super) head: ExportHeader,
    pub(super) messages: u64,
    file: BufReader<File>,
}

/// Verifies a whole export file before any of it is imported.
pub(super) fn check(path: &Path) -> Result<VerifiedExport, ImportFileError> {
    let file = File::open(path)?;
    let mut file = BufReader::new(file);
    let mut hash = Sha256::new();
    let mut line = Vec::new();
    if !next(&mut file.by_ref().take(MAX_HEADER), &mut line)? {
        return Err(ImportFileError::UnknownFormat);
    }
    let head: ExportHeader = serde_json::from_slice(&line).map_err(|_| ImportFileError::UnknownFormat)?;
    if head.format != FORMAT {
        return Err(ImportFileError::UnknownFormat);
    }
    if head.version != VERSION {
        return Err(ImportFileError::Version(head.version));
    }
    hash.update(&line);
    let (mut messages, mut bytes) = (0, 0);
    let tail = loop {
        if !next(&mut file, &mut line)? {
            return Err(ImportFileError::NoTrailer { line: messages + 1 });
        }
        if let Ok(tail) = serde_json::from_slice::<ExportTrailer>(&line) {
            break tail;
        }
        let record = record::read(&line).map_err(|source| ImportFileError::Record { line: messages + 2, source })?;
        hash.update(&line);
        messages += 1;
        bytes += record.frame.len() as u64;
    };
    if tail.sha256 != Hex(&hash.finalize()).to_string() || (tail.messages, tail.bytes) != (messages, bytes) {
        return Err(ImportFileError::Checksum);
    }
    if next(&mut file, &mut line)? {
        return Err(ImportFileError::TrailingData);
    }
    file.rewind().map_err(ImportFileError::Rewind)?;
    Ok(VerifiedExport { head, messages, file })
}

impl VerifiedExport {
    /// Reads the file again and yields one line for each record.
    pub(super) fn records(mut self) -> impl Iterator<Item = Result<Vec<u8>, ImportFileError>> {
        let mut left = self.messages + 1;
        std::iter::from_fn(move || {
            let mut line = Vec::new();
            left = left.checked_sub(1)?;
            match next(&mut self.file, &mut line) {
                Ok(true) => Some(Ok(line)),
                Ok(false) => Some(Err(ImportFileError::Shrunk)),
                Err(why) => Some(Err(why)),
            }
        })
        .skip(1)
    }
}

/// Reads the next line that is not blank, in the form in which it was written: editors, mail and Git change line ends,
/// and may add a byte order mark. Returns `false` at the end of the file.
fn next(file: &mut (impl BufRead + Seek), line: &mut Vec<u8>) -> Result<bool, ImportFileError> {
    loop {
        line.clear();
        let length = file.by_ref().take(LONG_LINE).read_until(b'\n', line)?;
        if length as u64 == LONG_LINE && !line.ends_with(b"\n") {
            let rest = file.by_ref().take(MAX_LINE - LONG_LINE + 1).skip_until(b'\n')?;
            if LONG_LINE + rest as u64 > MAX_LINE {
                return Err(ImportFileError::LineTooLong);
            }
            file.seek_relative(-(rest as u64).cast_signed())?;
            line.try_reserve_exact(rest + 1).map_err(io::Error::from)?;
            file.by_ref().take(rest as u64).read_until(b'\n', line)?;
        }
        line.truncate(line.trim_ascii_end().len());
        if line.starts_with(BYTE_ORDER_MARK) {
            line.drain(..BYTE_ORDER_MARK.len());
        }
        if length == 0 || !line.is_empty() {
            line.push(b'\n');
            return Ok(length > 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::bridge::Record;

    fn record(number: u8) -> Value {
        let frame = vec![number; 100].into();
        record::write(&Record {
            priority: 3,
            received_at: 1,
            marks: number & 0xF,
            reason: None,
            route: None,
            foreign_id: None,
            frame,
        })
    }

    fn export(path: &Path, count: u8) -> io::Result<(u64, u64)> {
        let mut writer = ExportWriter::create(path, "q".to_owned(), "m".to_owned(), "now".to_owned())?;
        for number in 0..count {
            writer.add(&record(number))?;
        }
        writer.finish()
    }

    #[test]
    fn an_export_reads_back_in_order_and_has_mode_0600() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("x");
        assert_eq!(export(&path, 5).unwrap(), (5, 500));
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let checked = check(&path).unwrap();
        assert_eq!((checked.head.queue.as_str(), checked.messages), ("q", 5));
        let lines: Vec<Value> = checked.records().map(|line| serde_json::from_slice(&line.unwrap()).unwrap()).collect();
        assert_eq!(lines, (0..5).map(record).collect::<Vec<_>>());
        assert_eq!(export(&path, 1).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(check(&path).unwrap().messages, 5, "it is still there");
        let left: Vec<_> = fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["x"], "nothing is left beside it");
    }

    #[test]
    fn an_export_survives_other_line_ends_blank_lines_and_a_byte_order_mark() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("x");
        export(&path, 2).unwrap();
        let whole = fs::read_to_string(&path).unwrap();
        for saved in
            [whole.replace('\n', "\r\n"), whole.clone() + "\n", format!("\u{FEFF}{}\r\n", whole.replace('\n', " \r\n"))]
        {
            fs::write(&path, saved).unwrap();
            let lines = check(&path).unwrap().records().map(|line| serde_json::from_slice(&line.unwrap()).unwrap());
            assert_eq!(lines.collect::<Vec<Value>>(), [record(0), record(1)]);
        }
    }

    #[test]
    fn a_long_line_is_read_whole() {
        for length in [LONG_LINE - 1, LONG_LINE, LONG_LINE + 9] {
            let long = "x".repeat(length as usize) + "\n";
            let mut file = io::Cursor::new(format!("{long}next\n"));
            let mut line = Vec::new();
            assert!(next(&mut file, &mut line).unwrap() && line == long.as_bytes());
            assert!(next(&mut file, &mut line).unwrap() && line == b"next\n");
        }
    }

    #[test]
    fn any_truncation_or_changed_byte_fails_the_check() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("x");
        export(&path, 2).unwrap();
        let whole = fs::read(&path).unwrap();
        for place in 0..whole.len() {
            let mut changed = whole.clone();
            changed[place] ^= 0x01;
            fs::write(&path, &changed).unwrap();
            assert!(check(&path).is_err(), "byte {place}");
            fs::write(&path, &whole[..place]).unwrap();
            assert!(check(&path).is_err() || place == whole.len() - 1, "cut at {place}");
        }
        fs::write(&path, [&whole[..], b"{}\n"].concat()).unwrap();
        assert!(check(&path).unwrap_err().to_string().contains("data follows"));
        fs::write(&path, String::from_utf8(whole).unwrap().replace("\"version\":1", "\"version\":2")).unwrap();
        assert!(check(&path).unwrap_err().to_string().contains("version 2"));
    }
}
