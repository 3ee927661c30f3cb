//! The code page of 8-bit text.

use std::str::FromStr;

use encoding_rs::Encoding;

/// The encoding in which a Windows program keeps 8-bit text, such as windows-1251.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CodePage(&'static Encoding);

/// The error for a name that is not that of a supported code page.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a supported code page; write a name such as \"windows-1251\"")]
pub struct UnknownCodePage(String);

impl CodePage {
    /// Returns the standard name.
    pub fn name(self) -> &'static str {
        self.0.name()
    }
}

impl FromStr for CodePage {
    type Err = UnknownCodePage;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Encoding::for_label(name.as_bytes()).map(Self).ok_or_else(|| UnknownCodePage(name.to_owned()))
    }
}
