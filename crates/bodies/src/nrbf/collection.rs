//! Reads the contents of the standard collections, in the order of `foreach`.

use super::graph::{ObjectGraph, Value, length};
use super::items::{Entries, Entry, Items};
use super::layout::{CollectionClass, FIELDS, Storage};
use super::record::STRING_TYPE;
use crate::decode_error::{BodyDecodeError, excessive};
use crate::{JsonShape, limits};

pub(super) enum Contents<'g, 'a> {
    Items(Items<'g, 'a>),
    /// Words of 32 bits, and the number of bits in use.
    Bits(Items<'g, 'a>, u32),
    Entries(Entries<'g, 'a>, EntryForm),
}

/// How the entries of a dictionary are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryForm {
    /// An object, whose names are the keys.
    Object,
    /// An array of objects with `key` and `value`.
    Pairs,
    Keys,
    Values,
}

impl EntryForm {
    fn for_keys(are_strings: bool) -> Self {
        if are_strings { Self::Object } else { Self::Pairs }
    }
}

/// Returns the contents of a collection; `None` if it lacks the expected members.
pub(super) fn contents<'g, 'a>(
    graph: &'g ObjectGraph<'a>,
    object: usize,
    shape: JsonShape,
) -> Result<Option<Contents<'g, 'a>>, BodyDecodeError> {
    let contents = Reader { graph, wrappers: 0 }.contents(object)?;
    let (JsonShape::Literal, Some(Contents::Entries(entries, _))) = (shape, &contents) else { return Ok(contents) };
    // In the literal shape the keys decide the form, not their declared type.
    let (mut rest, mut are_strings) = (entries.clone(), true);
    loop {
        match rest.next(graph)? {
            Entry::Pair(key, _) => are_strings &= matches!(key, Value::Text(_)),
            Entry::Invalid => return Ok(None),
            Entry::End => return Ok(Some(Contents::Entries(entries.clone(), EntryForm::for_keys(are_strings)))),
        }
    }
}

/// The value that replaces a member of a collection that is written with all its members.
pub(super) enum Correction<'g, 'a> {
    /// The part of an array that is in use.
    Items(Items<'g, 'a>),
    /// The same for a byte array.
    Bytes(Items<'g, 'a>),
    /// A position in a ring buffer that now starts at its head and is full.
    Zero,
}

/// Returns the corrections that remove a collection's spare capacity, each with the index of its member.
pub(super) fn without_spare_capacity<'g, 'a>(
    graph: &'g ObjectGraph<'a>,
    object: usize,
    class: CollectionClass,
) -> Result<Vec<(usize, Correction<'g, 'a>)>, BodyDecodeError> {
    let (arrays, positions): (&[usize], &[usize]) = match class.storage {
        Storage::List | Storage::Stack => (&[0], &[]),
        Storage::Queue => (&[0], &[2, 3]),
        Storage::SortedList => (&[0, 2], &[]),
        _ => return Ok(Vec::new()),
    };
    let fields = fields(graph, object, class)?;
    let head = if class.storage == Storage::Queue { length(fields[2]) } else { Some(0) };
    let (Some(size), Some(head)) = (length(fields[1]), head) else { return Ok(Vec::new()) };
    let member = |slot: &usize| class.fields[*slot].map(|index| index as usize);
    let mut corrections = Vec::new();
    for slot in arrays {
        let Some((array, values)) = graph.as_array(fields[*slot])? else { continue };
        let Some(capacity) = array.length().filter(|capacity| size.max(head) <= *capacity) else { continue };
        if size < capacity || head > 0 {
            let items = Items::ring(values, capacity, head, size)?;
            let correction = if array.has_bytes() { Correction::Bytes(items) } else { Correction::Items(items) };
            corrections.extend(member(slot).map(|index| (index, correction)));
            corrections.extend(positions.iter().filter_map(member).map(|index| (index, Correction::Zero)));
        }
    }
    Ok(corrections)
}

fn fields<'a>(
    graph: &ObjectGraph<'a>,
    object: usize,
    class: CollectionClass,
) -> Result<[Option<Value<'a>>; FIELDS], BodyDecodeError> {
    graph.select(object, |index, _| class.fields.iter().position(|field| *field == Some(index as u32)))
}

#[derive(Clone, Copy)]
struct Reader<'g, 'a> {
    graph: &'g ObjectGraph<'a>,
    /// The number of collections that wrap the current one.
    wrappers: usize,
}

impl<'g, 'a> Reader<'g, 'a> {
    fn contents(self, object: usize) -> Result<Option<Contents<'g, 'a>>, BodyDecodeError> {
        let Some(class) = self.graph.class(object).and_then(|class| class.collection) else { return Ok(None) };
        let [first, second, third, _] = fields(self.graph, object, class)?;
        let items = match class.storage {
            Storage::List => self.used(first, second, None)?,
            Storage::Queue => self.used(first, second, third)?,
            Storage::Stack => self.used(first, second, None)?.map(|items| items.reversed(self.graph)).transpose()?,
            Storage::Array => self.optional(first)?,
            Storage::Slice => match (self.inner_list(first)?, length(second), length(third)) {
                (Some(items), Some(size), Some(start)) => Some(items.slice(start, size)?),
                _ => None,
            },
            Storage::InnerList if is_null(first) => Some(Items::EMPTY),
            Storage::InnerList => return self.inner(first),
            Storage::Bits => {
                return Ok(self.whole(first)?.zip(length(second)).map(|(words, count)| Contents::Bits(words, count)));
            }
            storage => {
                let entries = self.entries(object, storage, [first, second, third])?;
                return Ok(entries.map(|(entries, form)| Contents::Entries(entries, form)));
            }
        };
        Ok(items.map(Contents::Items))
    }

    fn entries(
        self,
        object: usize,
        storage: Storage,
        [first, second, third]: [Option<Value<'a>>; 3],
    ) -> Result<Option<(Entries<'g, 'a>, EntryForm)>, BodyDecodeError> {
        let element = || Ok(self.graph.as_array(first)?.map_or(&[][..], |(array, _)| array.element));
        let (entries, form) = match storage {
            Storage::Dictionary => {
                (self.optional(first)?.map(Entries::Pairs), EntryForm::for_keys(self.has_string_keys(object, second)))
            }
            Storage::Pairs => {
                let are_strings = element()?.starts_with(b"System.Collections.Generic.KeyValuePair`2[[System.String,");
                (self.whole(first)?.map(Entries::Pairs), EntryForm::for_keys(are_strings))
            }
            Storage::PairSet => {
                let are_strings = self.class_name(first).starts_with(
                    "System.Collections.Generic.TreeSet`1[System.Collections.Generic.KeyValuePair`2[System.String,",
                );
                (self.inner_list(first)?.map(Entries::Pairs), EntryForm::for_keys(are_strings))
            }
            Storage::SortedList => {
                let entries = Entries::parallel(self.used(first, second, None)?, self.used(third, second, None)?);
                (entries, EntryForm::for_keys(element()? == STRING_TYPE))
            }
            Storage::Hashtable => (Entries::parallel(self.whole(first)?, self.whole(second)?), EntryForm::Pairs),
            Storage::Names => (Entries::parallel(self.whole(first)?, self.whole(second)?), EntryForm::Object),
            Storage::PairChain => (first.map(Entries::Chain), EntryForm::Pairs),
            Storage::ValueChain => (first.map(Entries::Chain), EntryForm::Values),
            Storage::StringDictionary => (self.inner_dictionary(first)?.map(|inner| inner.0), EntryForm::Object),
            Storage::Keys => (self.inner_dictionary(first)?.map(|inner| inner.0), EntryForm::Keys),
            Storage::Values => (self.inner_dictionary(first)?.map(|inner| inner.0), EntryForm::Values),
            _ => return self.inner_dictionary(if is_null(first) { second } else { first }),
        };
        Ok(entries.map(|entries| (entries, form)))
    }

    /// Returns whether a `Dictionary` is declared with string keys. For a subclass only the comparer can tell, because
    /// an empty one writes nothing else that depends on the type.
    fn has_string_keys(self, object: usize, comparer: Option<Value<'a>>) -> bool {
        let name = self.class_name(Some(Value::Object(object)));
        if let Some(arguments) = name.strip_prefix("System.Collections.Generic.Dictionary`2[") {
            return arguments.starts_with("System.String,");
        }
        let comparer = self.class_name(comparer);
        matches!(comparer, "System.OrdinalComparer" | "System.CultureAwareComparer")
            || comparer.ends_with("`1[System.String]")
    }

    fn class_name(self, value: Option<Value<'a>>) -> &'g str {
        let Some(Value::Object(object)) = value else { return "" };
        self.graph.class(object).map_or("", |class| &class.name)
    }

    /// Returns the contents of the array or collection that another one wraps.
    fn inner(self, value: Option<Value<'a>>) -> Result<Option<Contents<'g, 'a>>, BodyDecodeError> {
        let Some(Value::Object(object)) = value else { return Ok(None) };
        if self.wrappers == limits::DEPTH {
            return excessive(format!(
                "collections in the .NET binary data are wrapped more than {} deep",
                limits::DEPTH
            ));
        }
        match self.whole(value)? {
            Some(items) => Ok(Some(Contents::Items(items))),
            None => Self { wrappers: self.wrappers + 1, ..self }.contents(object),
        }
    }

    fn inner_list(self, value: Option<Value<'a>>) -> Result<Option<Items<'g, 'a>>, BodyDecodeError> {
        Ok(match self.inner(value)? {
            Some(Contents::Items(items)) => Some(items),
            _ => is_null(value).then_some(Items::EMPTY),
        })
    }

    fn inner_dictionary(
        self,
        value: Option<Value<'a>>,
    ) -> Result<Option<(Entries<'g, 'a>, EntryForm)>, BodyDecodeError> {
        Ok(match self.inner(value)? {
            Some(Contents::Entries(entries, form)) => Some((entries, form)),
            _ => is_null(value).then_some((Entries::Pairs(Items::EMPTY), EntryForm::Pairs)),
        })
    }

    /// Returns all items of an array.
    fn whole(self, array: Option<Value<'a>>) -> Result<Option<Items<'g, 'a>>, BodyDecodeError> {
        let Some((array, values)) = self.graph.as_array(array)? else { return Ok(None) };
        array.length().map(|length| Items::ring(values, length, 0, length)).transpose()
    }

    /// Returns all items of an array that is omitted when it is empty.
    fn optional(self, array: Option<Value<'a>>) -> Result<Option<Items<'g, 'a>>, BodyDecodeError> {
        if is_null(array) { Ok(Some(Items::EMPTY)) } else { self.whole(array) }
    }

    /// Returns the items of an array that are in use.
    fn used(
        self,
        array: Option<Value<'a>>,
        size: Option<Value<'a>>,
        head: Option<Value<'a>>,
    ) -> Result<Option<Items<'g, 'a>>, BodyDecodeError> {
        let Some((array, values)) = self.graph.as_array(array)? else { return Ok(None) };
        let (Some(capacity), Some(size)) = (array.length(), length(size)) else { return Ok(None) };
        Items::ring(values, capacity, length(head).unwrap_or_default(), size).map(Some)
    }
}

fn is_null(value: Option<Value>) -> bool {
    matches!(value, None | Some(Value::Null))
}
