//! Iterators over the items of a list and the entries of a dictionary. They read the body as they go.

use super::graph::{ObjectGraph, Value, Values};
use crate::decode_error::{BodyDecodeError, excessive, malformed};

#[derive(Clone)]
pub(super) struct Items<'g, 'a> {
    left: u32,
    order: Order<'g, 'a>,
}

#[derive(Clone)]
enum Order<'g, 'a> {
    Empty,
    /// Forwards, and on at the start of the array after its end.
    Ring {
        values: Values<'g, 'a>,
        start: Values<'g, 'a>,
        before_end: u32,
    },
    /// Backwards, by the offsets of the values.
    Reversed {
        values: Values<'g, 'a>,
        marks: Vec<Option<u32>>,
    },
}

impl<'g, 'a> Items<'g, 'a> {
    pub(super) const EMPTY: Self = Self { left: 0, order: Order::Empty };

    /// Returns `size` items of an array, from the index `head` on.
    pub(super) fn ring(start: Values<'g, 'a>, capacity: u32, head: u32, size: u32) -> Result<Self, BodyDecodeError> {
        if size > capacity || head > capacity {
            return too_few_items();
        }
        let mut values = start.clone();
        values.skip(head)?;
        Ok(Self { left: size, order: Order::Ring { values, start, before_end: capacity - head } })
    }

    /// Reverses items that do not wrap around.
    pub(super) fn reversed(self, graph: &ObjectGraph) -> Result<Self, BodyDecodeError> {
        let Order::Ring { mut values, .. } = self.order else { return Ok(self) };
        let size = self.left as usize;
        if size > graph.body_size() {
            return excessive("a stack in the .NET binary data declares more items than there are bytes");
        }
        // Charge the budget for the offsets, because nested stacks each keep their own.
        graph.charge_budget(size * size_of::<Option<u32>>())?;
        let mut marks = Vec::with_capacity(size);
        for _ in 0..size {
            marks.push(values.mark());
            values.skip(1)?;
        }
        Ok(Self { left: self.left, order: Order::Reversed { values, marks } })
    }

    pub(super) fn slice(mut self, start: u32, size: u32) -> Result<Self, BodyDecodeError> {
        if start.saturating_add(size) > self.left {
            return too_few_items();
        }
        match &mut self.order {
            // This is the usual case, and needs no time for an array of numbers.
            Order::Ring { values, before_end, .. } if start <= *before_end => {
                values.skip(start)?;
                *before_end -= start;
            }
            _ => (0..start).try_for_each(|_| self.next().map(drop))?,
        }
        Ok(Self { left: size, ..self })
    }

    pub(super) fn next(&mut self) -> Result<Option<Value<'a>>, BodyDecodeError> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        match &mut self.order {
            Order::Empty => Ok(None),
            Order::Ring { values, start, before_end } => {
                if *before_end == 0 {
                    *values = start.clone();
                }
                // It does not reach zero again, because the items fit into the array.
                *before_end = before_end.wrapping_sub(1);
                values.next().map(Some)
            }
            Order::Reversed { values, marks } => marks.pop().map(|mark| values.at(mark)).transpose(),
        }
    }
}

pub(super) fn too_few_items<T>() -> Result<T, BodyDecodeError> {
    malformed("a collection in the .NET binary data declares more items than it has")
}

#[derive(Clone)]
pub(super) enum Entries<'g, 'a> {
    /// Objects with a key and a value.
    Pairs(Items<'g, 'a>),
    /// Equally many keys and values.
    Parallel(Items<'g, 'a>, Items<'g, 'a>),
    /// The next node of a chain. The work budget ends a chain that is a ring.
    Chain(Value<'a>),
}

pub(super) enum Entry<'a> {
    Pair(Value<'a>, Value<'a>),
    /// Something that has no key and value.
    Invalid,
    End,
}

impl<'g, 'a> Entries<'g, 'a> {
    pub(super) fn parallel(keys: Option<Items<'g, 'a>>, values: Option<Items<'g, 'a>>) -> Option<Self> {
        let (keys, values) = keys.zip(values)?;
        (keys.left == values.left).then_some(Self::Parallel(keys, values))
    }

    pub(super) fn next(&mut self, graph: &ObjectGraph<'a>) -> Result<Entry<'a>, BodyDecodeError> {
        let [key, value] = match self {
            Self::Pairs(pairs) => match pairs.next()? {
                Some(Value::Object(pair)) => graph.pick(pair, ["key", "value"])?,
                Some(_) => return Ok(Entry::Invalid),
                None => return Ok(Entry::End),
            },
            Self::Parallel(keys, values) => match keys.next()? {
                None => return Ok(Entry::End),
                key => [key, values.next()?],
            },
            Self::Chain(Value::Null) => return Ok(Entry::End),
            Self::Chain(Value::Object(node)) => {
                let [key, value, Some(next)] = graph.pick(*node, ["key", "value", "next"])? else {
                    return Ok(Entry::Invalid);
                };
                *self = Self::Chain(next);
                // The nodes of a stack have no key.
                [key.or(Some(Value::Null)), value]
            }
            Self::Chain(_) => return Ok(Entry::Invalid),
        };
        Ok(key.zip(value).map_or(Entry::Invalid, |(key, value)| Entry::Pair(key, value)))
    }
}
