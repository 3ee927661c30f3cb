//! Text, code pages and framing.
