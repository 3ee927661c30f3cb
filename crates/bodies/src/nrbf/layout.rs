//! Recognizes the standard collections and their subclasses, and knows which fields hold their contents.

use super::class::Member;
use super::names::{split_base, without_field_prefix};
use crate::JsonShape;

/// How a collection stores its contents. The comments list the fields in the order of [`CollectionClass::fields`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    /// An array with spare capacity; the size.
    List,
    /// A ring buffer; the size; the head; the tail.
    Queue,
    /// An array with spare capacity and the top last; the size.
    Stack,
    /// An array, which may be missing if it is empty.
    Array,
    /// An array or a list; the size and the start of a part of it.
    Slice,
    /// An array of 32-bit words; the number of bits.
    Bits,
    /// The first node of a chain of values.
    ValueChain,
    /// Another list, which may be null if it is empty.
    InnerList,
    /// An array of pairs, which may be missing if it is empty; the comparer.
    Dictionary,
    /// An array of pairs.
    Pairs,
    /// A sorted set of pairs.
    PairSet,
    /// An array of keys with spare capacity; the size; an array of values.
    SortedList,
    /// An array of keys of any type; an array of values.
    Hashtable,
    /// An array of names, of which one may be null; an array of values.
    Names,
    /// The first node of a chain of keys and values.
    PairChain,
    /// Another dictionary, in one of up to two fields. All may be null if it is empty.
    InnerDictionary,
    /// A hashtable whose keys are strings.
    StringDictionary,
    /// The dictionary whose keys this is a view of.
    Keys,
    /// The dictionary whose values this is a view of.
    Values,
}

pub(super) const FIELDS: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct CollectionClass {
    pub(super) storage: Storage,
    /// The indexes of the members that `storage` describes.
    pub(super) fields: [Option<u32>; FIELDS],
    /// Whether an instance is written as its contents alone.
    pub(super) is_plain: bool,
}

struct Layout {
    /// The names of the classes, without namespace.
    classes: &'static [&'static str],
    storage: Storage,
    /// The names of the fields, without a leading `_` or `m_`.
    fields: &'static [&'static str],
    /// The members that a class with `ISerializable` always writes. Nothing else identifies its subclasses.
    signature: &'static [&'static str],
    /// The other members that appear in a subclass without the name of their class.
    unqualified: &'static [&'static str],
}

const fn layout(classes: &'static [&'static str], storage: Storage, fields: &'static [&'static str]) -> Layout {
    Layout { classes, storage, fields, signature: &[], unqualified: &[] }
}

const LAYOUTS: &[Layout] = &[
    layout(&["List`1", "ArrayList"], Storage::List, &["items", "size"]),
    layout(&["MemoryStream"], Storage::List, &["buffer", "length"]),
    layout(&["Queue`1", "Queue"], Storage::Queue, &["array", "size", "head", "tail"]),
    layout(&["Stack`1", "Stack"], Storage::Stack, &["array", "size"]),
    Layout { signature: &["Version", "Comparer", "Capacity"], ..layout(&["HashSet`1"], Storage::Array, &["Elements"]) },
    Layout {
        signature: &["Count", "Comparer", "Version"],
        ..layout(&["SortedSet`1", "TreeSet`1"], Storage::Array, &["Items"])
    },
    // It has no signature, because any class might have just a `Version` and a `Count`.
    layout(&["LinkedList`1"], Storage::Array, &["Data"]),
    layout(&["ConcurrentQueue`1", "ConcurrentStack`1", "ConcurrentBag`1"], Storage::Array, &["serializationArray"]),
    // As Mono writes it.
    layout(&["ConcurrentStack`1"], Storage::ValueChain, &["head"]),
    layout(&["ArraySegment`1"], Storage::Slice, &["array", "count", "offset"]),
    layout(&["ArrayList+Range"], Storage::Slice, &["baseList", "baseSize", "baseIndex"]),
    layout(&["BitArray"], Storage::Bits, &["array", "length"]),
    layout(&["Collection`1"], Storage::InnerList, &["items"]),
    layout(
        &[
            "ReadOnlyCollection`1",
            "CollectionBase",
            "ReadOnlyCollectionBase",
            "ArrayList+SyncArrayList",
            "ArrayList+SyncIList",
            "ArrayList+ReadOnlyArrayList",
            "ArrayList+ReadOnlyList",
            "ArrayList+FixedSizeArrayList",
            "ArrayList+FixedSizeList",
            "ArrayList+IListWrapper",
        ],
        Storage::InnerList,
        &["list"],
    ),
    layout(&["StringCollection"], Storage::InnerList, &["data"]),
    layout(&["Queue+SynchronizedQueue"], Storage::InnerList, &["q"]),
    layout(&["Stack+SyncStack"], Storage::InnerList, &["s"]),
    layout(
        &["ReadOnlyDictionary`2+KeyCollection", "ReadOnlyDictionary`2+ValueCollection"],
        Storage::InnerList,
        &["collection"],
    ),
    Layout {
        signature: &["LoadFactor", "Version", "HashSize", "Keys", "Values"],
        unqualified: &["Comparer", "HashCodeProvider", "KeyComparer"],
        ..layout(&["Hashtable"], Storage::Hashtable, &["Keys", "Values"])
    },
    Layout {
        signature: &["Version", "Comparer", "HashSize"],
        ..layout(&["Dictionary`2"], Storage::Dictionary, &["KeyValuePairs", "Comparer"])
    },
    Layout {
        unqualified: &["m_comparer"],
        ..layout(&["ConcurrentDictionary`2"], Storage::Pairs, &["serializationArray"])
    },
    Layout {
        signature: &["KeyComparer", "ReadOnly", "InitialCapacity", "ArrayList"],
        ..layout(&["OrderedDictionary"], Storage::Pairs, &["ArrayList"])
    },
    layout(&["SortedDictionary`2"], Storage::PairSet, &["set"]),
    layout(&["SortedList`2", "SortedList"], Storage::SortedList, &["keys", "size", "values"]),
    Layout {
        signature: &["ReadOnly", "Count", "Keys", "Values"],
        unqualified: &["HashProvider", "Comparer", "KeyComparer", "Version"],
        ..layout(&["NameValueCollection"], Storage::Names, &["Keys", "Values"])
    },
    layout(&["ListDictionary", "ListDictionaryInternal"], Storage::PairChain, &["head"]),
    layout(&["HybridDictionary"], Storage::InnerDictionary, &["hashtable", "list"]),
    layout(&["DictionaryBase"], Storage::InnerDictionary, &["hashtable"]),
    layout(&["ReadOnlyDictionary`2"], Storage::InnerDictionary, &["dictionary"]),
    layout(&["SortedList+SyncSortedList"], Storage::InnerDictionary, &["list"]),
    layout(&["Hashtable+SyncHashtable"], Storage::InnerDictionary, &["ParentTable"]),
    Layout { unqualified: &["contents"], ..layout(&["StringDictionary"], Storage::StringDictionary, &["contents"]) },
    layout(&["Dictionary`2+KeyCollection", "SortedDictionary`2+KeyCollection"], Storage::Keys, &["dictionary"]),
    layout(&["Dictionary`2+ValueCollection", "SortedDictionary`2+ValueCollection"], Storage::Values, &["dictionary"]),
    layout(&["SortedList`2+KeyList"], Storage::Keys, &["dict"]),
    layout(&["SortedList`2+ValueList"], Storage::Values, &["dict"]),
    layout(&["SortedList+KeyList"], Storage::Keys, &["sortedList"]),
    layout(&["SortedList+ValueList"], Storage::Values, &["sortedList"]),
    layout(&["Hashtable+KeyCollection"], Storage::Keys, &["hashtable"]),
    layout(&["Hashtable+ValueCollection"], Storage::Values, &["hashtable"]),
];

/// The collections that are plain in the literal shape too.
const ALWAYS_PLAIN: [&str; 9] =
    ["List`1", "ArrayList", "HashSet`1", "Queue`1", "Queue", "Stack`1", "Stack", "Dictionary`2", "Hashtable"];

/// The subclasses of `Collection<T>` whose fields add nothing to its items.
const COLLECTION_SUBCLASSES: [&str; 3] = ["ObservableCollection`1", "BindingList`1", "KeyedCollection`2"];

impl CollectionClass {
    /// Recognizes a class by its name without type arguments, or by its members. Marks the internal members.
    pub(super) fn of(name: &str, members: &mut [Member], shape: JsonShape) -> Option<Self> {
        let is_standard = name.starts_with("System.Collections.")
            || matches!(
                name,
                "System.ArraySegment`1" | "System.ComponentModel.BindingList`1" | "System.IO.MemoryStream"
            );
        let name = without_namespace(name);
        let is_stable = shape == JsonShape::Stable;
        let named = || is_standard.then(|| by_name(name, members)).flatten();
        let (layout, fields) = if is_stable {
            named().or_else(|| by_base_class(members)).or_else(|| by_signature(members))?
        } else {
            // A wrapper such as `SyncStack` shows all its members, including the unused array of its base class.
            by_base_class(members).or_else(named)?
        };
        for member in members.iter_mut() {
            member.is_internal = is_standard || layout.owns(member);
        }
        let is_plain = if is_stable {
            members.iter().all(|member| member.is_internal)
        } else {
            is_standard && ALWAYS_PLAIN.contains(&name)
        };
        Some(Self { storage: layout.storage, fields, is_plain })
    }
}

type Match = (&'static Layout, [Option<u32>; FIELDS]);

fn by_name(name: &str, members: &[Member]) -> Option<Match> {
    let mut named = LAYOUTS.iter().filter(|layout| layout.classes.contains(&name));
    let find = |layout: &'static Layout| (layout, layout.find(members, str::is_empty));
    let first = find(named.next()?);
    // An empty collection may lack its first field, but so does one that another runtime has written.
    Some(if first.1[0].is_some() { first } else { named.next().map_or(first, find) })
}

/// Finds a base class by the private fields that a subclass inherits, which are written as `Base+field`.
fn by_base_class(members: &[Member]) -> Option<Match> {
    if !members.iter().any(|member| member.written.contains('+')) {
        return None;
    }
    let mut layouts =
        LAYOUTS.iter().map(|layout| (layout, layout.find(members, |base| layout.classes.contains(&base))));
    layouts.find(|(layout, fields)| fields.iter().flatten().count() == layout.fields.len())
}

/// Finds a base class with `ISerializable` by its members. If several fit, the one that explains the most wins.
fn by_signature(members: &[Member]) -> Option<Match> {
    let has = |name: &&str| members.iter().any(|member| member.written == *name);
    let fitting = LAYOUTS.iter().filter(|layout| !layout.signature.is_empty() && layout.signature.iter().all(has));
    let matches = fitting.map(|layout| (layout, layout.find(members, str::is_empty)));
    matches.max_by_key(|(layout, fields)| (layout.signature.len(), fields[0].is_some()))
}

impl Layout {
    /// Returns the indexes of the fields, among the members whose base class is accepted.
    fn find(&self, members: &[Member], accepts: impl Fn(&str) -> bool) -> [Option<u32>; FIELDS] {
        std::array::from_fn(|slot| {
            let name = *self.fields.get(slot)?;
            let index = members.iter().position(|member| {
                member.written.ends_with(name) && {
                    let (base, field) = base_and_field(member);
                    without_field_prefix(field) == name && accepts(base)
                }
            })?;
            u32::try_from(index).ok()
        })
    }

    /// Returns whether a member of a subclass comes from the standard collection.
    fn owns(&self, member: &Member) -> bool {
        match base_and_field(member) {
            ("", field) => {
                let is_custom = !self.signature.is_empty();
                self.unqualified.contains(&field)
                    || self.signature.contains(&field)
                    || (is_custom && self.fields.contains(&field))
            }
            (base, _) => self.classes.contains(&base) || COLLECTION_SUBCLASSES.contains(&base),
        }
    }
}

/// Returns the base class that declares a member, or an empty name, and the name of the field.
fn base_and_field<'a>(member: &Member<'a>) -> (&'a str, &'a str) {
    let (base, field) = split_base(member.written);
    // .NET adds namespaces and type arguments if two base classes have the same name.
    let base = base.split_once('[').map_or(base.trim_end_matches('+'), |(base, _)| base);
    (without_namespace(base), field)
}

fn without_namespace(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, name)| name)
}
