//! The message of PLAIN (RFC 4616): user and password, readable. Pure.

use super::failure::{Failure, OTHER_USER};

pub struct PlainMessage<'a> {
    pub user: &'a str,
    pub password: &'a str,
}

impl<'a> PlainMessage<'a> {
    /// The parts are separated by null characters. The first one names the user whose rights the
    /// client wants. It is empty or the user itself, as in Kafka.
    pub fn parse(message: &'a [u8]) -> Result<Self, Failure> {
        let text = std::str::from_utf8(message).map_err(|_| Failure::Credentials)?;
        let parts: Vec<_> = text.splitn(4, '\0').collect();
        let [wanted, user, password] = parts[..] else {
            let count = parts.len();
            let message = format!("Invalid SASL/PLAIN response: expected 3 tokens, got {count}");
            return Err(Failure::Told(message));
        };
        if user.is_empty() {
            return Err(Failure::told("username not specified"));
        }
        if password.is_empty() {
            return Err(Failure::told("password not specified"));
        }
        if !wanted.is_empty() && wanted != user {
            return Err(Failure::told(OTHER_USER));
        }
        Ok(Self { user, password })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn user_and_password_are_read() {
        for message in ["\0alice\0secret", "alice\0alice\0secret"] {
            let read = PlainMessage::parse(message.as_bytes()).unwrap();
            assert_eq!((read.user, read.password), ("alice", "secret"));
        }
        for message in [
            &b""[..],
            b"\0alice",
            b"\0\0secret",
            b"\0alice\0",
            b"bob\0alice\0secret",
            b"\0alice\0secret\0",
            b"\0alice\0\xff",
        ] {
            assert!(PlainMessage::parse(message).is_err(), "{message:?}");
        }
    }

    proptest! {
        #[test]
        fn any_message_is_read_or_rejected(message in prop::collection::vec(prop_oneof![Just(0u8), any::<u8>()], 0..60)) {
            if let Ok(read) = PlainMessage::parse(&message) {
                let again = format!("\0{}\0{}", read.user, read.password);
                prop_assert!(message.ends_with(again.as_bytes()));
            }
        }
    }
}
