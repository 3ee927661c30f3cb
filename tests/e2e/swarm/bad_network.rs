//! Small cases in which links fail again and again, or stay half open.
