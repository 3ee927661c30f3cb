//! Resource limits for converting a body.

/// The maximum nesting depth of elements, objects and arrays. JSON parsers commonly stop at 64 or 128.
pub(crate) const DEPTH: usize = 100;

/// The maximum number of classes, members or dictionary strings that a body may declare. Each needs far more memory
/// than its encoded size.
pub(crate) const NAMES: usize = 200_000;

/// The maximum number of XML elements and text nodes: as many as in 4 MiB of `<a/>`. Binary XML could expand to far
/// more.
pub(crate) const NODES: usize = 1 << 20;

/// Returns the maximum output size for a body of this size. It allows small binary values to grow as text, but stops
/// repeated string references from multiplying the size by thousands.
pub(crate) fn result_size(body: usize) -> usize {
    body.saturating_mul(8).max(1024 * 1024)
}
