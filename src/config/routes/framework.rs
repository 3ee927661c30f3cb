use crate::config::reading::raw::Section;

/// A messaging framework that keeps its headers in the extension of MSMQ messages: `to.pack`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framework {
    /// `NServiceBus`: an XML list of keys and values.
    NServiceBus,
    /// Rebus: a JSON object of strings. `MassTransit` 2 writes the same form.
    Rebus,
}

impl Framework {
    /// Returns the name used in the configuration.
    pub const fn word(self) -> &'static str {
        match self {
            Self::NServiceBus => "nservicebus",
            Self::Rebus => "rebus",
        }
    }

    /// All frameworks, by their names in the configuration.
    pub(in crate::config) const WORDS: [(&'static str, Self); 2] =
        [(Self::NServiceBus.word(), Self::NServiceBus), (Self::Rebus.word(), Self::Rebus)];
}

/// `to.unpack`: the framework whose headers are read from the extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unpack {
    /// Expect this framework's headers in every extension of the route.
    Only(Framework),
    /// Detect the framework from the extension, and ignore extensions of other formats.
    Auto,
}

impl Unpack {
    /// Returns the name used in the configuration.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Only(framework) => framework.word(),
            Self::Auto => "auto",
        }
    }

    /// All values, by their names in the configuration.
    pub(in crate::config) const WORDS: [(&'static str, Self); 3] = {
        const NSERVICEBUS: Unpack = Unpack::Only(Framework::NServiceBus);
        const REBUS: Unpack = Unpack::Only(Framework::Rebus);
        [(NSERVICEBUS.word(), NSERVICEBUS), (REBUS.word(), REBUS), (Self::Auto.word(), Self::Auto)]
    };
}

/// Reads `to.translate_addresses`. `needs` is the key that selects the framework.
pub(super) fn read_translation(to: &Section<'_>, needs: &'static str) -> bool {
    let Some(flag) = to.flag("translate_addresses").filter(|flag| flag.value) else { return false };
    if !to.has(needs) {
        to.error("translate_addresses", flag.line, format!("needs to.{needs}, which names the framework"));
    }
    true
}
