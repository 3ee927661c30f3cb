//! Reading and writing the format of `BinaryMessageFormatter`.
