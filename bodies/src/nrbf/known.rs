//! The .NET classes that get a special JSON form instead of a list of their members.

use super::graph::Member;

/// The JSON representation of a .NET class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KnownClass {
    /// An object with its members.
    Object,
    /// An array of the list's items, up to its size.
    List,
    Set,
    Queue,
    Stack,
    /// An object keyed by the dictionary's keys.
    Dictionary,
    Hashtable,
    /// A boxed primitive or an enumeration.
    Boxed,
    Decimal,
    DateTime,
    DateTimeOffset,
    TimeSpan,
    Guid,
    Uri,
    /// `DBNull` and other singletons (`UnitySerializationHolder`).
    Unity,
}

impl KnownClass {
    pub(super) fn of(name: &str, members: &[Member]) -> Self {
        if let [only] = members
            && matches!(only.written, "value__" | "m_value")
        {
            return Self::Boxed;
        }
        // Ignore the generic type arguments.
        match name.split_once("[[").map_or(name, |(name, _)| name) {
            "System.Collections.Generic.List`1" | "System.Collections.ArrayList" => Self::List,
            "System.Collections.Generic.HashSet`1" => Self::Set,
            "System.Collections.Generic.Queue`1" | "System.Collections.Queue" => Self::Queue,
            "System.Collections.Generic.Stack`1" | "System.Collections.Stack" => Self::Stack,
            "System.Collections.Generic.Dictionary`2" => Self::Dictionary,
            "System.Collections.Hashtable" => Self::Hashtable,
            "System.IntPtr" | "System.UIntPtr" => Self::Boxed,
            "System.Decimal" => Self::Decimal,
            "System.DateTime" => Self::DateTime,
            "System.DateTimeOffset" => Self::DateTimeOffset,
            "System.TimeSpan" => Self::TimeSpan,
            "System.Guid" => Self::Guid,
            "System.Uri" => Self::Uri,
            "System.UnitySerializationHolder" => Self::Unity,
            _ => Self::Object,
        }
    }
}
