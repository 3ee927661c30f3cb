//! The format of `BinaryMessageFormatter`, in bodies that Mono cannot write.

mod hostile;

use msmq_bodies::JsonShape::Stable;
use test_support::body_encoders::{boxed, class, nrbf, record, sized};

use crate::common::binary::json;

/// Mono serializes these differently or not at all. The names are those of Microsoft's reference source.
#[test]
fn the_collections_of_dotnet_framework_are_plain() {
    for name in ["Queue", "Stack", "Bag"] {
        let name = format!("System.Collections.Concurrent.Concurrent{name}`1[[System.Int32, mscorlib]]");
        let records = [class(1, &name, &["m_serializationArray"]), record(16, &[2, 2]), boxed(7), boxed(8)];
        assert_eq!(json(&nrbf(&records), Stable).unwrap(), "[7,8]");
    }
    let pair = "System.Collections.Generic.KeyValuePair`2[[System.String, mscorlib],[System.Int32, mscorlib]]";
    let no_pairs = [record(7, &[2]), record(0, &[1, 0]), vec![3], sized(pair)].concat();
    let members = ["m_comparer", "ConcurrentDictionary`2+m_comparer", "ConcurrentDictionary`2+m_serializationArray"];
    assert_eq!(json(&nrbf(&[class(1, "Shop.Cache", &members), vec![10, 10], no_pairs]), Stable).unwrap(), "{}");
    let synchronized = [
        class(1, "System.Collections.Hashtable+SyncHashtable", &["ParentTable"]),
        class(2, "System.Collections.Hashtable", &["Keys", "Values"]),
        [record(16, &[3, 1]), boxed(7), record(16, &[4, 1]), boxed(8)].concat(),
    ];
    assert_eq!(json(&nrbf(&synchronized), Stable).unwrap(), r#"[{"key":7,"value":8}]"#);
}
