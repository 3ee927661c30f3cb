//! Invariants of the parsers for framework headers in a message's extension.

use mqbridge::internals::bridge::translate::frameworks::{MAX_HEADERS, read, recognise, write};
use mqbridge::internals::config::{Framework, Unpack};

/// Checks one input: the first byte selects the framework, and the rest is the extension.
pub fn frameworks(input: &[u8]) {
    let Some((kind, extension)) = input.split_first() else { return };
    let framework = if kind % 2 == 0 { Framework::NServiceBus } else { Framework::Rebus };
    let recognised = recognise(Unpack::Auto, extension).map(|(framework, _)| framework);
    let is_meant = recognise(Unpack::Only(framework), extension).is_some();
    assert!(recognised.is_none() || is_meant, "nothing is in it, and {recognised:?} was recognised");
    let Ok(headers) = read(framework, extension) else {
        assert!(is_meant, "an empty extension is no error");
        return;
    };
    assert!(headers.iter().count() <= MAX_HEADERS);
    let size: usize = headers.iter().map(|(key, value)| key.len() + value.len()).sum();
    assert!(size <= extension.len(), "nothing in it grows");
    if is_meant {
        let longer = [extension, &[0xFF, 0, b'>', b'}'], extension].concat();
        assert_eq!(read(framework, &longer).as_ref(), Ok(&headers), "what stands behind it is not looked at");
    }
    let written = write(framework, &headers);
    assert_eq!(read(framework, &written).as_ref(), Ok(&headers), "what is read can be written and read again");
    if !headers.is_empty() && framework == Framework::NServiceBus {
        assert_eq!(recognise(Unpack::Auto, &written), Some((framework, Ok(headers))));
    }
}
