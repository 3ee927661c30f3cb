//! `mqbridge decode`: prints the MSMQ packets of a file in readable form.

pub(crate) mod capture;
mod dump;
pub(crate) mod inspection;
mod json;
mod names;
pub(crate) mod packets;
mod pulled;
mod report;
mod text;

use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Map, Value};

use self::capture::{CaptureCounts, CaptureError, CapturedPacket, Ports, is_capture, read_capture};
use self::inspection::DecodeOptions;
use self::packets::{DecodedRange, bytes_in, in_words};
use self::pulled::Piece;
use self::report::SpecReport;
use super::context::{CommandContext, Exit, report_failure};
use super::files;
use crate::security::Keyring;

/// Arguments of `decode`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct DecodeArgs {
    /// The file, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Print a JSON list with an object for each packet
    #[arg(long)]
    pub json: bool,
    /// Also show the bodies, as bytes and as text or JSON
    #[arg(long)]
    pub body: bool,
    /// Instead of the packets, report what they show about points that the specification leaves open
    #[arg(long, conflicts_with = "body")]
    pub report: bool,
    /// The receiver's private key (PEM), to decrypt encrypted bodies
    #[arg(long, value_name = "PEM")]
    pub key: Option<PathBuf>,
    /// The TCP port of the queue managers in a capture
    #[arg(long, value_name = "PORT", default_value_t = 1801)]
    pub port: u16,
}

/// Maximum size of a file that is not a capture. A packet has up to 4 MiB, and hex text needs three characters per
/// byte.
const LARGEST: u64 = 256 << 20;
/// Length of the magic number that identifies a capture.
const BEGINNING: usize = 4;

/// Runs `mqbridge decode`.
pub(crate) fn run(args: &DecodeArgs, context: &mut CommandContext<'_>) -> Exit {
    let looked = options(args).map_err(|error| error.to_string()).and_then(|options| Ok((options, open(&args.file)?)));
    let (options, mut input) = match looked {
        Ok(looked) => looked,
        Err(why) => return report_failure(context, &why),
    };
    let cannot_read = |error: &io::Error| format!("{} can't be read: {error}", args.file.display());
    let mut beginning = Vec::new();
    if let Err(error) = (&mut input).take(BEGINNING as u64).read_to_end(&mut beginning) {
        return report_failure(context, &cannot_read(&error));
    }
    let report = args.report.then(SpecReport::default);
    let mut printer =
        Printer { out: context.out, options: &options, report, is_json: args.json, printed: 0, is_whole: true };
    if is_capture(&beginning) {
        let ports = Ports { session: args.port };
        let mut show = |sighting: CapturedPacket| {
            printer.take(&sighting.piece, Some(sighting.from.ip()), sighting.to_json(ports));
        };
        let read = read_capture(beginning.as_slice().chain(input), ports, &mut show);
        let is_whole = printer.end();
        return after_capture(args, read, is_whole, context);
    }
    let mut file = beginning;
    match input.take(LARGEST + 1).read_to_end(&mut file) {
        Err(error) => return report_failure(context, &cannot_read(&error)),
        Ok(_) if file.len() as u64 > LARGEST => {
            let why = format!("{} is not a capture and is larger than {} MiB", args.file.display(), LARGEST >> 20);
            return report_failure(context, &why);
        }
        Ok(_) => {}
    }
    match bytes_in(&file).map(|bytes| pulled::pieces(&bytes, &options)) {
        Ok(pieces) if args.report && pieces.iter().any(|piece| matches!(piece, Piece::Pulled(_))) => {
            let why = "has a packet from a queue, and --report is about sessions; decode it without --report";
            report_failure(context, &format!("{} {why}", args.file.display()))
        }
        Ok(pieces) => {
            for piece in &pieces {
                match piece {
                    Piece::Session(range) => printer.take(range, None, Value::Object(Map::new())),
                    Piece::Pulled(shown) => {
                        printer.is_whole &= shown.get("error").is_none();
                        printer.print(shown);
                    }
                }
            }
            let is_whole = printer.end();
            if args.report && !pieces.iter().any(Piece::is_whole_session_packet) {
                let why =
                    "is not a pcap or pcapng capture and has no MSMQ packet; convert an .etl file to pcapng first";
                return report_failure(context, &format!("{} {why}", args.file.display()));
            }
            if is_whole { Exit::Done } else { Exit::Failed }
        }
        Err(error) => report_failure(context, &format!("{}: {error}", args.file.display())),
    }
}

/// Reports the parts of a capture that could not be decoded, and returns the exit code.
fn after_capture(
    args: &DecodeArgs,
    read: Result<CaptureCounts, (CaptureCounts, CaptureError)>,
    is_whole: bool,
    context: &mut CommandContext<'_>,
) -> Exit {
    let file = args.file.display();
    let (tally, error) = match read {
        Ok(tally) => (tally, None),
        Err((tally, error)) => (tally, Some(error)),
    };
    let mut exit = if is_whole { Exit::Done } else { Exit::Failed };
    for link in &tally.unknown_links {
        exit =
            report_failure(context, &format!("{file}: frames of link type {link} can't be read; capture on Ethernet"));
    }
    if tally.fragments > 0 {
        let why =
            format!("{file}: {} IP fragments were skipped; their data is missing from the output", tally.fragments);
        exit = report_failure(context, &why);
    }
    if let Some(error) = error {
        return report_failure(context, &format!("{file}: {error}"));
    }
    if tally.sightings == 0 {
        let why = format!(
            "{file} has {} frames, and none is MSMQ at TCP port {} or a ping at UDP port 3527; use --port for \
             another port",
            tally.frames, args.port
        );
        return report_failure(context, &why);
    }
    exit
}

/// Prints pieces one at a time, because a capture may not fit in memory.
struct Printer<'a> {
    out: &'a mut dyn Write,
    options: &'a DecodeOptions,
    /// With `--report`, collects the pieces and is printed at the end instead of them.
    report: Option<SpecReport>,
    is_json: bool,
    printed: u64,
    is_whole: bool,
}

impl Printer<'_> {
    /// Prints a piece or adds it to the report. `origin` has the fields to print before the piece's own.
    fn take(&mut self, piece: &DecodedRange, from: Option<IpAddr>, origin: Value) {
        self.is_whole &= piece.is_whole();
        match &mut self.report {
            Some(report) => report.add(piece, from, self.options),
            None => self.print(&merged(origin, piece.shown(self.options))),
        }
    }

    fn print(&mut self, shown: &Value) {
        let text = if self.is_json {
            let before = if self.printed == 0 { "[\n" } else { ",\n" };
            let object = serde_json::to_string_pretty(shown).unwrap_or_default();
            format!("{before}{}", indented(&object))
        } else {
            in_words(shown)
        };
        self.printed += 1;
        // A closed pipe is not an error. Flush so that each packet of a live capture appears at once.
        let _ = self.out.write_all(text.as_bytes()).and_then(|()| self.out.flush());
    }

    /// Finishes the output. Returns whether every piece was a complete, valid packet.
    fn end(self) -> bool {
        if let Some(report) = self.report {
            report.output().print(self.is_json, self.out);
        } else if self.is_json {
            let _ = self.out.write_all(if self.printed == 0 { b"[]\n" } else { b"\n]\n" });
        }
        self.is_whole
    }
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
}

fn merged(mut before: Value, behind: Value) -> Value {
    if let (Value::Object(before), Value::Object(behind)) = (&mut before, behind) {
        before.extend(behind);
    }
    before
}

fn options(args: &DecodeArgs) -> Result<DecodeOptions, files::InputFileError> {
    let key = args.key.as_deref().map(files::private_key).transpose()?;
    Ok(DecodeOptions { bodies: args.body, keys: key.as_ref().map(Keyring::new) })
}

/// Opens a file, or standard input for `-`.
fn open(path: &Path) -> Result<Box<dyn Read + Send>, String> {
    if path == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    match File::open(path) {
        Ok(file) => Ok(Box::new(BufReader::new(file))),
        Err(error) => Err(format!("{} can't be read: {error}", path.display())),
    }
}
