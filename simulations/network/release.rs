//! Two releases in one cluster. What a later one adds is unknown today, but not how it adds it: fields of
//! messages, and kinds of messages.

use playmark_core::replica::{Message, Transmit, fragment::split, wire};
use playmark_node::Links;
use playmark_transport::Priority;

/// A field with the name "99".
const NEW_FIELD: &[u8] = b"\xa299\x93\x01\x02\x03";

/// A message of the kind "99".
const NEW_MESSAGE: &[u8] = b"\x81\xa299\x81\xa11\x07";

/// The release of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Release {
    Current,
    /// It reads the same messages, and sends more than this release knows.
    Later,
}

/// Sends a message as a later release does. As with [`Links::send`], it can be lost.
pub(crate) fn send_as_later(links: &Links, transmit: &Transmit) {
    let Some(link) = links.get(transmit.to) else { return };
    let mut message = wire::encode(&transmit.message);
    // A map with one entry, whose key has one digit. The value is a short map, up to the end.
    assert!(message[0] == 0x81 && message[3] & 0xf0 == 0x80, "messages have another form: {message:?}");
    message[3] += 1;
    message.extend(NEW_FIELD);
    for frame in split(message).unwrap() {
        let _ = link.send(frame, Priority::Control);
    }
    if let Message::Status(_) = transmit.message {
        let _ = link.send(NEW_MESSAGE, Priority::Control);
    }
}
