//! Named event counters, used to check that a simulation exercised every kind of fault.

macro_rules! report {
    ($($field:ident: $words:literal),* $(,)?) => {
        /// The number of times that each event occurred.
        #[derive(Clone, Copy, Debug, Default)]
        pub(crate) struct Report {
            $($field: u64),*
        }

        impl Report {
            pub(crate) fn plus(self, other: Self) -> Self {
                Self { $($field: self.$field + other.$field),* }
            }

            pub(crate) fn counts(&self) -> Vec<(&'static str, u64)> {
                vec![$(($words, self.$field)),*]
            }
        }
    };
}

pub(crate) use report;
