//! Remembers what was derived from the last direct destination name. Consecutive messages usually have the same one.

use msmq::wire::{QueueField, UserMessage, WideText};

/// Other kinds of name are not cached: they need no parsing, and a directory can change their meaning at any time.
#[derive(Debug)]
pub(crate) struct DestinationCache<T>(Option<(WideText, T)>);

impl<T> Default for DestinationCache<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> DestinationCache<T> {
    pub(crate) fn get(&self, message: &UserMessage) -> Option<&T> {
        let (name, value) = self.0.as_ref()?;
        matches!(&message.user.destination, QueueField::Direct(field) if field.name == *name).then_some(value)
    }

    pub(crate) fn set(&mut self, message: &UserMessage, value: T) {
        if let QueueField::Direct(field) = &message.user.destination {
            self.0 = Some((field.name.detached(), value));
        }
    }
}

#[cfg(test)]
mod tests {
    use msmq::wire::{DirectField, Guid, MessageId};

    use super::*;

    #[test]
    fn only_the_same_direct_name_hits() {
        let to = |field| UserMessage::new(MessageId::default(), 0, Guid::NULL, field);
        let direct =
            |name| to(QueueField::Direct(DirectField { name: WideText::from_text(name), ..Default::default() }));
        let (orders, invoices) = (direct(r"OS:a\orders"), direct(r"OS:a\invoices"));
        let public = to(QueueField::Public(Guid::NULL));
        let mut cache = DestinationCache::default();
        cache.set(&orders, 1);
        cache.set(&public, 2);
        assert_eq!([&orders, &invoices, &public].map(|message| cache.get(message)), [Some(&1), None, None]);
        cache.set(&invoices, 3);
        assert_eq!([&orders, &invoices].map(|message| cache.get(message)), [None, Some(&3)]);
    }
}
