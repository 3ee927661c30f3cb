//! As much of HTTP/1.1 as one token request needs.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};

const MAX_REQUEST: u64 = 1 << 20;

pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) query: BTreeMap<String, String>,
    pub(super) form: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
}

impl Request {
    pub(super) fn read(stream: &mut impl Read) -> io::Result<Self> {
        let mut reader = BufReader::new(stream.take(MAX_REQUEST));
        let lines = reader.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
        let lines = lines.collect::<io::Result<Vec<_>>>()?;
        let start: Vec<_> = lines.first().into_iter().flat_map(|line| line.split(' ')).collect();
        let [method, target, "HTTP/1.1"] = start[..] else { return Err(io::ErrorKind::InvalidData.into()) };
        let headers = lines.iter().skip(1).filter_map(|line| line.split_once(':'));
        let headers: BTreeMap<_, _> = headers.map(|(name, it)| (name.to_lowercase(), it.trim().to_owned())).collect();
        let mut body = Vec::new();
        let length = headers.get("content-length").map_or(Ok(0), |length| length.parse()).map_err(io::Error::other)?;
        reader.take(length).read_to_end(&mut body)?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let [query, form] = [query.as_bytes(), &body].map(|text| form_urlencoded::parse(text).into_owned().collect());
        Ok(Self { method: method.to_owned(), path: path.to_owned(), query, form, headers })
    }

    /// `name` is in lower case.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }
}

pub(super) struct Response {
    pub(super) status: u16,
    pub(super) retry_after: Option<u32>,
    pub(super) body: String,
}

impl Response {
    pub(super) fn new(status: u16, body: &impl ToString) -> Self {
        Self { status, retry_after: None, body: body.to_string() }
    }

    pub(super) fn write(&self, stream: &mut impl Write) -> io::Result<()> {
        let Self { status, retry_after, body } = self;
        let retry_after = retry_after.map_or_default(|seconds| format!("Retry-After: {seconds}\r\n"));
        let text = format!(
            "HTTP/1.1 {status} \r\nContent-Type: application/json; charset=utf-8\r\nContent-Length: {}\r\n\
             {retry_after}Connection: close\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(text.as_bytes())?;
        stream.flush()
    }
}
