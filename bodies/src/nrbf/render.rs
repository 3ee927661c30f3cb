use super::graph::{Array, ObjectGraph, Value, ValueEncoding, Values};
use super::known::KnownClass;
use super::primitive::Primitive;
use crate::cursor::utf8;
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::json::JsonWriter;
use crate::limits;
use crate::values::{self, UtcOffset};

pub(super) fn json(graph: &ObjectGraph) -> Result<Vec<u8>, BodyDecodeError> {
    let mut render = JsonRenderer {
        graph,
        json: JsonWriter::new(limits::result_size(graph.body_size())),
        standing: vec![ObjectRenderState::default(); graph.objects()],
        ids: 0,
        shared: false,
    };
    render.value(graph.root()?)?;
    // Only after one pass is it known which objects need an `$id` at their first occurrence. Most bodies have none.
    if render.shared {
        render.json.clear();
        render.standing.iter_mut().for_each(|standing| standing.id = 0);
        render.ids = 0;
        graph.reset_budget();
        render.value(graph.root()?)?;
    }
    Ok(render.json.into_text())
}

/// The rendering state of one object.
#[derive(Clone, Copy, Default)]
struct ObjectRenderState {
    /// Whether the object is referenced more than once.
    shared: bool,
    /// The object's `$id`; zero until it has been written.
    id: u32,
}

struct JsonRenderer<'g, 'a> {
    graph: &'g ObjectGraph<'a>,
    json: JsonWriter,
    standing: Vec<ObjectRenderState>,
    ids: u32,
    shared: bool,
}

/// Whether an object is being written for the first time.
enum Occurrence {
    /// Already written; only a `$ref` is needed.
    No,
    /// The first occurrence, with the `$id` to write if the object is shared.
    Yes(Option<u32>),
}

impl<'a> JsonRenderer<'_, 'a> {
    fn value(&mut self, value: Value<'a>) -> Result<(), BodyDecodeError> {
        match value {
            Value::Null => self.json.raw("null"),
            Value::Text(text) => self.json.string(text),
            Value::Primitive(primitive, bytes) => self.primitive(primitive, bytes),
            Value::Object(object) => self.object(object),
        }
    }

    fn object(&mut self, object: usize) -> Result<(), BodyDecodeError> {
        let Some(class) = self.graph.class(object) else { return self.array(object) };
        let known = match class.role {
            KnownClass::Object => false,
            KnownClass::List | KnownClass::Set | KnownClass::Queue | KnownClass::Stack => {
                self.sequence(class.role, object)?
            }
            KnownClass::Dictionary | KnownClass::Hashtable => self.dictionary(class.role, object)?,
            _ => self.simple(class.role, object)?,
        };
        if known { Ok(()) } else { self.members(object) }
    }

    /// Writes an ordinary class instance: its type, then its members by name.
    fn members(&mut self, object: usize) -> Result<(), BodyDecodeError> {
        let (Occurrence::Yes(id), Some(class)) = (self.first(object)?, self.graph.class(object)) else { return Ok(()) };
        self.json.open('{')?;
        self.id(id)?;
        self.json.key(&["$type"])?;
        self.json.string(&class.name)?;
        let mut values = self.graph.members(object);
        for member in &class.members {
            match member.name() {
                ("", name) => self.json.key(&[name])?,
                (base, name) => self.json.key(&[base, name])?,
            }
            let value = values.member(member)?;
            self.value(value)?;
        }
        self.json.close('}')
    }

    /// Records an occurrence of the object, and writes a `$ref` if it is not the first.
    fn first(&mut self, object: usize) -> Result<Occurrence, BodyDecodeError> {
        let standing = &mut self.standing[object];
        if standing.id > 0 {
            let id = standing.id;
            standing.shared = true;
            self.shared = true;
            self.json.open('{')?;
            self.json.key(&["$ref"])?;
            self.json.number(id)?;
            self.json.close('}')?;
            return Ok(Occurrence::No);
        }
        if standing.shared {
            self.ids += 1;
            standing.id = self.ids;
            return Ok(Occurrence::Yes(Some(self.ids)));
        }
        standing.id = u32::MAX;
        Ok(Occurrence::Yes(None))
    }

    fn id(&mut self, id: Option<u32>) -> Result<(), BodyDecodeError> {
        let Some(id) = id else { return Ok(()) };
        self.json.key(&["$id"])?;
        self.json.number(id)
    }

    /// Writes an array's brackets, wrapped in an object with `$id` and `$values` if it is shared.
    fn in_brackets(
        &mut self,
        object: usize,
        write: impl FnOnce(&mut Self) -> Result<(), BodyDecodeError>,
    ) -> Result<(), BodyDecodeError> {
        let Occurrence::Yes(id) = self.first(object)? else { return Ok(()) };
        if id.is_some() {
            self.json.open('{')?;
            self.id(id)?;
            self.json.key(&["$values"])?;
        }
        self.json.open('[')?;
        write(self)?;
        self.json.close(']')?;
        if id.is_some() {
            self.json.close('}')?;
        }
        Ok(())
    }

    fn array(&mut self, object: usize) -> Result<(), BodyDecodeError> {
        let Some((array, mut values)) = self.graph.array(object)? else {
            return malformed("an object in the .NET binary data is neither a class instance nor an array");
        };
        if let ([length], ValueEncoding::Primitive(Primitive::Byte)) = (&array.lengths[..], array.kind) {
            return self.json.base64(values.bytes(*length)?);
        }
        self.in_brackets(object, |render| render.dimension(&array, 0, &mut values))
    }

    /// Writes one dimension of an array as nested JSON arrays.
    fn dimension(
        &mut self,
        array: &Array,
        dimension: usize,
        values: &mut Values<'_, 'a>,
    ) -> Result<(), BodyDecodeError> {
        let innermost = dimension + 1 == array.lengths.len();
        for _ in 0..array.lengths[dimension] {
            if innermost {
                let value = values.next()?;
                self.value(value)?;
            } else {
                self.json.open('[')?;
                self.dimension(array, dimension + 1, values)?;
                self.json.close(']')?;
            }
        }
        Ok(())
    }

    /// Writes a list, set, queue or stack in `foreach` order. Returns `false` if the expected members are missing.
    fn sequence(&mut self, role: KnownClass, object: usize) -> Result<bool, BodyDecodeError> {
        let [items, size, head] = self.pick(
            object,
            match role {
                KnownClass::List => ["_items", "_size", ""],
                KnownClass::Set => ["Elements", "", ""],
                KnownClass::Queue => ["_array", "_size", "_head"],
                _ => ["_array", "_size", ""],
            },
        )?;
        let items = match items {
            // An empty set has no `Elements` array.
            None | Some(Value::Null) if role == KnownClass::Set => {
                self.in_brackets(object, |_| Ok(()))?;
                return Ok(true);
            }
            Some(Value::Object(items)) => self.graph.array(items)?,
            _ => None,
        };
        let Some((array, mut values)) = items else { return Ok(false) };
        let &[length] = &array.lengths[..] else { return Ok(false) };
        let size = match (role, length_of(size)) {
            (KnownClass::Set, _) => length,
            (_, Some(size)) => size,
            _ => return Ok(false),
        };
        let head = length_of(head).unwrap_or_default();
        if size > length || head > length {
            return malformed("a collection in the .NET binary data declares more items than it has");
        }
        self.in_brackets(object, |render| {
            if role == KnownClass::Stack {
                return render.backwards(size, values);
            }
            // A queue is a ring buffer: its items wrap around to the start of the array.
            let begin = values.clone();
            values.skip(head)?;
            for place in 0..size {
                if place == length - head {
                    values = begin.clone();
                }
                let value = values.next()?;
                render.value(value)?;
            }
            Ok(())
        })?;
        Ok(true)
    }

    /// Writes the items in reverse order.
    fn backwards(&mut self, size: u32, mut values: Values<'_, 'a>) -> Result<(), BodyDecodeError> {
        if size as usize > self.graph.body_size() {
            return excessive("a stack in the .NET binary data declares more items than there are bytes");
        }
        // Charge the budget for the offsets, because nested stacks each keep their own.
        self.graph.charge_budget(size as usize * size_of::<Option<u32>>())?;
        let mut marks = Vec::with_capacity(size as usize);
        for _ in 0..size {
            marks.push(values.mark());
            values.skip(1)?;
        }
        for mark in marks.into_iter().rev() {
            let value = values.at(mark)?;
            self.value(value)?;
        }
        Ok(())
    }

    fn dictionary(&mut self, role: KnownClass, object: usize) -> Result<bool, BodyDecodeError> {
        let names = if role == KnownClass::Dictionary { ["KeyValuePairs", "Version"] } else { ["Keys", "Values"] };
        let [first, second] = self.pick(object, names)?;
        let array = |value: Option<Value<'a>>| match value {
            Some(Value::Object(object)) => self.graph.array(object),
            _ => Ok(None),
        };
        let pairs = match (role, array(first)?, array(second)?) {
            (KnownClass::Dictionary, Some((pairs, values)), _) => {
                Some((pairs.size(), DictionaryEntries::Together(values)))
            }
            // An empty dictionary has no `KeyValuePairs` array.
            (KnownClass::Dictionary, None, _) if second.is_some() => None,
            (KnownClass::Hashtable, Some((keys, first)), Some((values, second))) if keys.size() == values.size() => {
                Some((keys.size(), DictionaryEntries::Apart(first, second)))
            }
            _ => return Ok(false),
        };
        let Some((count, pairs)) = pairs else {
            if let Occurrence::Yes(id) = self.first(object)? {
                self.json.open('{')?;
                self.id(id)?;
                self.json.close('}')?;
            }
            return Ok(true);
        };
        let mut names = pairs.clone();
        let mut all_text = true;
        for _ in 0..count {
            let Some((key, _)) = names.next(self)? else { return Ok(false) };
            all_text &= matches!(key, Value::Text(_));
        }
        if all_text {
            self.by_name(object, count, pairs)?;
        } else {
            self.in_brackets(object, |render| render.pairs(count, pairs))?;
        }
        Ok(true)
    }

    fn by_name(
        &mut self,
        object: usize,
        count: u64,
        mut pairs: DictionaryEntries<'_, 'a>,
    ) -> Result<(), BodyDecodeError> {
        let Occurrence::Yes(id) = self.first(object)? else { return Ok(()) };
        self.json.open('{')?;
        self.id(id)?;
        for _ in 0..count {
            if let Some((Value::Text(key), value)) = pairs.next(self)? {
                self.json.key(&[key])?;
                self.value(value)?;
            }
        }
        self.json.close('}')
    }

    fn pairs(&mut self, count: u64, mut pairs: DictionaryEntries<'_, 'a>) -> Result<(), BodyDecodeError> {
        for _ in 0..count {
            if let Some((key, value)) = pairs.next(self)? {
                self.json.open('{')?;
                self.json.key(&["key"])?;
                self.value(key)?;
                self.json.key(&["value"])?;
                self.value(value)?;
                self.json.close('}')?;
            }
        }
        Ok(())
    }

    /// Returns the values of the members with these serialized names. An empty name is a placeholder.
    fn pick<const N: usize>(&self, object: usize, names: [&str; N]) -> Result<[Option<Value<'a>>; N], BodyDecodeError> {
        let mut picked = [None; N];
        let Some(class) = self.graph.class(object) else { return Ok(picked) };
        let mut values = self.graph.members(object);
        for member in &class.members {
            let value = values.member(member)?;
            if let Some(place) = names.iter().position(|name| *name == member.written) {
                picked[place] = Some(value);
            }
        }
        Ok(picked)
    }

    /// Writes a scalar that .NET serializes as an object. Returns `false` if the expected members are missing.
    fn simple(&mut self, role: KnownClass, object: usize) -> Result<bool, BodyDecodeError> {
        let text = match role {
            KnownClass::Boxed => {
                let [enumeration, value, pointer] = self.pick(object, ["value__", "m_value", "value"])?;
                let Some(value @ Value::Primitive(..)) = enumeration.or(value).or(pointer) else { return Ok(false) };
                self.value(value)?;
                return Ok(true);
            }
            KnownClass::Decimal => {
                let [flags, high, low, middle] = self.pick(object, ["flags", "hi", "lo", "mid"])?.map(integer);
                let (Some(flags), Some(high), Some(low), Some(middle)) = (flags, high, low, middle) else {
                    return Ok(false);
                };
                let part = |part: i64| u128::from(part.cast_unsigned() as u32);
                let scale = (flags.cast_unsigned() >> 16 & 0xff) as usize;
                if scale > 28 {
                    return malformed("a decimal in the .NET binary data has more than 28 fractional digits");
                }
                let number = part(high) << 64 | part(middle) << 32 | part(low);
                self.json.raw(&values::decimal(number, flags < 0, scale))?;
                return Ok(true);
            }
            KnownClass::DateTime => {
                let [bits, ticks] = self.pick(object, ["dateData", "ticks"])?;
                match (bits, ticks) {
                    (Some(Value::Primitive(Primitive::UInt64, bits)), _) => values::date_with_kind(unsigned(bits)),
                    (_, Some(Value::Primitive(Primitive::Int64, ticks))) => {
                        values::date(unsigned(ticks).cast_signed(), UtcOffset::Unknown)
                    }
                    _ => return Ok(false),
                }
            }
            KnownClass::DateTimeOffset => {
                let [date, offset] = self.pick(object, ["DateTime", "OffsetMinutes"])?;
                let (Some(Value::Primitive(Primitive::DateTime, date)), Some(minutes)) = (date, integer(offset)) else {
                    return Ok(false);
                };
                let ticks = (unsigned(date) << 2 >> 2).cast_signed();
                i16::try_from(minutes).ok().and_then(|minutes| values::date(ticks, UtcOffset::Minutes(minutes)))
            }
            KnownClass::TimeSpan => match self.pick(object, ["_ticks"])?.map(integer) {
                [Some(ticks)] => Some(values::time_span(ticks)),
                _ => return Ok(false),
            },
            KnownClass::Guid => {
                const NAMES: [&str; 11] = ["_a", "_b", "_c", "_d", "_e", "_f", "_g", "_h", "_i", "_j", "_k"];
                let parts = self.pick(object, NAMES)?.map(integer);
                if parts.contains(&None) {
                    return Ok(false);
                }
                let [a, b, c, rest @ ..] = parts.map(|part| part.unwrap_or_default().cast_unsigned());
                Some(uuid::Uuid::from_fields(a as u32, b as u16, c as u16, &rest.map(|part| part as u8)).to_string())
            }
            KnownClass::Unity => {
                const NULL: i64 = 2;
                if self.pick(object, ["UnityType"])?.map(integer) != [Some(NULL)] {
                    return Ok(false);
                }
                self.json.raw("null")?;
                return Ok(true);
            }
            _ => match self.pick(object, ["AbsoluteUri", "RelativeUri"])? {
                [Some(Value::Text("")), Some(Value::Text(uri))] | [Some(Value::Text(uri)), _] => Some(uri.to_owned()),
                _ => return Ok(false),
            },
        };
        match text {
            Some(text) => self.json.string(&text)?,
            None => return malformed("a date in the .NET binary data is out of range"),
        }
        Ok(true)
    }

    fn primitive(&mut self, primitive: Primitive, bytes: &[u8]) -> Result<(), BodyDecodeError> {
        let bits = unsigned(bytes);
        let text = match primitive {
            Primitive::Boolean => return self.json.raw(if bits == 0 { "false" } else { "true" }),
            Primitive::Char => return self.json.string(utf8(bytes)?),
            Primitive::Decimal => {
                let text = utf8(bytes)?;
                if !values::is_json_number(text) {
                    return malformed("a decimal in the .NET binary data is not a number");
                }
                return self.json.raw(text);
            }
            Primitive::Double => return self.json.double(f64::from_bits(bits)),
            Primitive::Single => return self.json.single(f32::from_bits(bits as u32)),
            Primitive::Byte | Primitive::UInt16 | Primitive::UInt32 | Primitive::UInt64 => {
                return self.json.number(bits);
            }
            Primitive::SByte | Primitive::Int16 | Primitive::Int32 | Primitive::Int64 => {
                return self.json.number(signed(bytes));
            }
            Primitive::TimeSpan => Some(values::time_span(signed(bytes))),
            Primitive::DateTime => values::date_with_kind(bits),
        };
        match text {
            Some(text) => self.json.string(&text),
            None => malformed("a date in the .NET binary data is out of range"),
        }
    }
}

/// The keys and values of a dictionary.
#[derive(Clone)]
enum DictionaryEntries<'g, 'a> {
    /// An array of pairs.
    Together(Values<'g, 'a>),
    /// Two arrays of equal length.
    Apart(Values<'g, 'a>, Values<'g, 'a>),
}

impl<'a> DictionaryEntries<'_, 'a> {
    fn next(&mut self, render: &JsonRenderer<'_, 'a>) -> Result<Option<(Value<'a>, Value<'a>)>, BodyDecodeError> {
        match self {
            Self::Together(pairs) => {
                let Value::Object(pair) = pairs.next()? else { return Ok(None) };
                let [key, value] = render.pick(pair, ["key", "value"])?;
                Ok(key.zip(value))
            }
            Self::Apart(keys, values) => Ok(Some((keys.next()?, values.next()?))),
        }
    }
}

/// Decodes a little-endian number of up to eight bytes.
fn unsigned(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn signed(bytes: &[u8]) -> i64 {
    let unused = 64 - 8 * bytes.len().clamp(1, 8);
    (unsigned(bytes) << unused).cast_signed() >> unused
}

/// Returns the value of an integer, or the ticks of a `TimeSpan`.
fn integer(value: Option<Value>) -> Option<i64> {
    match value? {
        Value::Primitive(Primitive::Byte, bytes) => Some(unsigned(bytes).cast_signed()),
        Value::Primitive(Primitive::Int16 | Primitive::Int32 | Primitive::Int64 | Primitive::TimeSpan, bytes) => {
            Some(signed(bytes))
        }
        _ => None,
    }
}

fn length_of(value: Option<Value>) -> Option<u32> {
    integer(value).and_then(|length| u32::try_from(length).ok())
}
