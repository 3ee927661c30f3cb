//! `decode --report`: shows how the machines in a capture interpret the open points of the specification.

mod questions;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::IpAddr;

use serde::Serialize;
use serde_json::json;

use self::questions::{NOT_EXAMINED, QUESTIONS};
use super::inspection::DecodeOptions;
use super::packets::{Content, DecodedRange};
use crate::commands::output::{CommandOutput, write_escaped};
use crate::text::counted;

/// Maximum number of distinct answers listed for one question, since a capture can have any number.
const MOST_ANSWERS: usize = 200;

/// Collected answers. Holds only counts, fixed texts and sender addresses: no body, label or name.
#[derive(Default)]
pub(super) struct SpecReport {
    packets: u64,
    /// Answers by the question's index in `QUESTIONS`.
    answers: BTreeMap<usize, SpecAnswers>,
    unreadable: SpecAnswers,
}

#[derive(Default)]
struct SpecAnswers(BTreeMap<(Option<IpAddr>, String), u64>);

#[derive(Serialize)]
struct SpecAnswer {
    from: Option<IpAddr>,
    reading: String,
    packets: u64,
}

impl SpecReport {
    pub(super) fn add(&mut self, piece: &DecodedRange, from: Option<IpAddr>, options: &DecodeOptions) {
        match &piece.content {
            Content::Packet(packet, _) => {
                self.packets += 1;
                for (question, reading) in questions::answers(packet, options) {
                    self.answers.entry(question).or_default().add(from, reading);
                }
            }
            Content::Ping(_) => self.packets += 1,
            Content::Malformed(error) => self.unreadable.add(from, format!("malformed in {}", error.field)),
            Content::Incomplete | Content::Missing | Content::Passed => {
                self.unreadable.add(from, "incomplete, or not MSMQ".to_owned());
            }
        }
    }

    pub(super) fn output(mut self) -> CommandOutput {
        let mut text = format!(
            "{}. The manual explains the numbers under \"How the specification was read\".\n",
            counted(self.packets, "packet")
        );
        let (mut unseen, mut questions) = (String::new(), Vec::new());
        for (place, (points, question, _)) in QUESTIONS.iter().enumerate() {
            let answers = self.answers.remove(&place).unwrap_or_default().into_list();
            if answers.is_empty() {
                let _ = writeln!(unseen, "    {points}: {question}");
            }
            section(&mut text, &format!("{points}: {question}"), &answers);
            questions.push(json!({ "points": points, "question": question, "answers": answers }));
        }
        let unreadable = self.unreadable.into_list();
        section(&mut text, "Unreadable", &unreadable);
        if !unseen.is_empty() {
            let _ = write!(text, "\nNever seen\n{unseen}");
        }
        let _ = writeln!(text, "\nNot examined\n    {}", NOT_EXAMINED.join(", "));
        let json = json!({
            "packets": self.packets,
            "questions": questions,
            "unreadable": unreadable,
            "not_examined": NOT_EXAMINED,
        });
        CommandOutput::new(text, json)
    }
}

impl SpecAnswers {
    fn add(&mut self, from: Option<IpAddr>, reading: String) {
        let mut key = (from, reading);
        if self.0.len() >= MOST_ANSWERS && !self.0.contains_key(&key) {
            key = (None, "other answers".to_owned());
        }
        *self.0.entry(key).or_default() += 1;
    }

    fn into_list(self) -> Vec<SpecAnswer> {
        self.0.into_iter().map(|((from, reading), packets)| SpecAnswer { from, reading, packets }).collect()
    }
}

fn section(text: &mut String, heading: &str, answers: &[SpecAnswer]) {
    if !answers.is_empty() {
        let _ = writeln!(text, "\n{heading}");
    }
    for SpecAnswer { from, reading, packets } in answers {
        let from = from.map_or_else(String::new, |from| format!("{from}: "));
        let _ = write_escaped!(text, "    {from}{reading} ({})", counted(*packets, "packet"));
    }
}
