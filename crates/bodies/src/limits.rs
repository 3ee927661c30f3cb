//! Resource limits for converting a body.

/// The maximum nesting depth of elements, objects and arrays. JSON parsers commonly stop at 64 or 128.
pub(crate) const DEPTH: usize = 100;

/// The maximum number of classes, members or dictionary strings that a body may declare. Each needs far more memory
/// than its encoded size.
pub(crate) const NAMES: usize = 200_000;

/// The maximum number of XML elements and text nodes: as many as in 4 MiB of `<a/>`. Binary XML could expand to far
/// more.
pub(crate) const NODES: usize = 1 << 20;

/// The maximum number of namespace bindings in scope, which bounds the time of a lookup.
pub(crate) const NAMESPACES: usize = 256;

/// The maximum number of members and classes that a conversion by a schema may look at. It takes about a second.
pub(crate) const SCHEMA_STEPS: usize = 1 << 25;

/// Returns the maximum output size for a body of this size. It allows small binary values to grow as text, but stops
/// repeated string references from multiplying the size by thousands.
pub(crate) fn result_size(body: usize) -> usize {
    body.saturating_mul(8).max(1024 * 1024)
}

/// Like [`result_size`], for conversions whose result has names that the body lacks: from WCF's dictionary, or from a
/// schema. So a small body may grow more, but not beyond what the largest MSMQ message may become in any format.
pub(crate) fn expanded_size(body: usize) -> usize {
    // One byte of a `bool[]` becomes the 28 of `<a:boolean>false</a:boolean>`. Callers hold many results at once, so
    // there is little to spare.
    const GROWTH: usize = 32;
    const LARGEST_MESSAGE: usize = 4 << 20;
    body.saturating_mul(GROWTH).min(result_size(LARGEST_MESSAGE)).max(result_size(body))
}
