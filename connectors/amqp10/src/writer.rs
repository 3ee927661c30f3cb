//! Writes AMQP-encoded values (AMQP 1.0, 1.2).

use bytes::BufMut;
use connector_api::Value;
use connector_api::amqp10::{COEFFICIENT_BITS, EXPONENT_BIAS, Section, code};

pub(crate) type HeaderEntry<'a> = (&'a str, &'a Value);

pub(crate) fn milliseconds(seconds: u64) -> i64 {
    i64::try_from(seconds.saturating_mul(1000)).unwrap_or(i64::MAX)
}

pub(crate) struct Writer(pub(crate) Vec<u8>);

impl Writer {
    pub(crate) fn section(&mut self, section: Section) -> &mut Self {
        self.fixed(code::DESCRIBED, &[code::SMALL_ULONG, section as u8]);
        self
    }

    pub(crate) fn null(&mut self) {
        self.0.push(code::NULL);
    }

    pub(crate) fn fixed(&mut self, code: u8, data: &[u8]) {
        self.0.push(code);
        self.0.put_slice(data);
    }

    pub(crate) fn variable(&mut self, narrow: u8, data: &[u8]) {
        match u8::try_from(data.len()) {
            Ok(length) => self.fixed(narrow, &[length]),
            Err(_) => self.fixed(narrow | code::WIDE, &(data.len() as u32).to_be_bytes()),
        }
        self.0.put_slice(data);
    }

    pub(crate) fn text(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.variable(code::STRING8, text.as_bytes()),
            None => self.null(),
        }
    }

    pub(crate) fn time(&mut self, milliseconds: Option<i64>) {
        match milliseconds {
            Some(time) => self.fixed(code::TIMESTAMP, &time.to_be_bytes()),
            None => self.null(),
        }
    }

    pub(crate) fn compound(&mut self, code: u8, count: usize, fill: impl FnOnce(&mut Self)) {
        self.fixed(code, &[0; 4]);
        let start = self.0.len();
        self.0.put_u32(count as u32);
        fill(self);
        let size = (self.0.len() - start) as u32;
        self.0[start - 4..start].copy_from_slice(&size.to_be_bytes());
    }

    pub(crate) fn map(&mut self, entries: &[HeaderEntry<'_>]) {
        self.compound(code::MAP32, 2 * entries.len(), |out| {
            for (name, value) in entries {
                out.text(Some(name));
                out.value(value);
            }
        });
    }

    pub(crate) fn value(&mut self, value: &Value) {
        match value {
            Value::Null => self.null(),
            Value::Bool(value) => self.0.push(if *value { code::TRUE } else { code::FALSE }),
            Value::Int(value) => self.fixed(code::LONG, &value.to_be_bytes()),
            Value::Float(value) => self.fixed(code::DOUBLE, &value.to_be_bytes()),
            Value::Text(text) => self.text(Some(text)),
            Value::Bytes(bytes) => self.variable(code::BINARY8, bytes),
            Value::Timestamp(seconds) => self.time(Some(milliseconds(*seconds))),
            Value::Decimal { scale, unscaled } => {
                let bits = (EXPONENT_BIAS - u64::from(*scale)) << COEFFICIENT_BITS | u64::from(*unscaled);
                self.fixed(code::DECIMAL64, &bits.to_be_bytes());
            }
            Value::Table(table) => self.map(&table.iter().collect::<Vec<_>>()),
            Value::List(values) => self.compound(code::LIST32, values.len(), |out| {
                for value in values {
                    out.value(value);
                }
            }),
        }
    }
}
