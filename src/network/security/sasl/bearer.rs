//! The message of OAUTHBEARER (RFC 7628), and the answer to an invalid token. Pure.

use super::failure::Failure;

/// Separates the fields of a message, and is the message with which a client acknowledges an error.
const SEPARATOR: char = '\x01';
/// The answer to an invalid token. It does not say why, like in Kafka; the broker's log does.
pub const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

#[derive(Debug, PartialEq, Eq)]
pub struct BearerMessage<'a> {
    pub token: &'a str,
    /// The user that the client wants to be. It must be the one of the token.
    pub wanted: Option<&'a str>,
}

impl<'a> BearerMessage<'a> {
    /// Parses `n,[a=USER],^Aauth=Bearer TOKEN^A[key=value^A…]^A`.
    pub fn parse(message: &'a [u8]) -> Result<Self, Failure> {
        let malformed = || Failure::told("the message of OAUTHBEARER is malformed");
        let text = std::str::from_utf8(message).map_err(|_| malformed())?;
        let mut fields = text.split(SEPARATOR);
        let wanted = fields
            .next()
            .and_then(|header| header.strip_prefix("n,")?.strip_suffix(','))
            .ok_or_else(malformed)?;
        let wanted = match wanted {
            "" => None,
            name => Some(name.strip_prefix("a=").ok_or_else(malformed)?),
        };
        let (scheme, token) = fields
            .find_map(|field| field.strip_prefix("auth="))
            .and_then(|auth| auth.split_once(' '))
            .ok_or_else(malformed)?;
        let token = token.trim_start_matches(' ');
        let is_char = |byte: u8| byte.is_ascii_alphanumeric() || b"-_~+/.=".contains(&byte);
        if !scheme.eq_ignore_ascii_case("bearer")
            || token.is_empty()
            || !token.bytes().all(is_char)
            || !text.ends_with("\x01\x01")
        {
            return Err(malformed());
        }
        Ok(Self { token, wanted })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn token_is_read() {
        let read = BearerMessage::parse(b"n,,\x01auth=Bearer a.b-c.d=\x01\x01").unwrap();
        assert_eq!((read.token, read.wanted), ("a.b-c.d=", None));
        let read = BearerMessage::parse(b"n,a=alice,\x01x=y\x01auth=bearer  t\x01\x01").unwrap();
        assert_eq!((read.token, read.wanted), ("t", Some("alice")));
        let long = format!("n,,\x01auth=Bearer {}\x01\x01", "a".repeat(100_000));
        assert!(BearerMessage::parse(long.as_bytes()).is_ok());
        for message in [
            "",
            "\x01",
            "n,,\x01\x01",
            "n,,\x01auth=Bearer\x01\x01",
            "n,,\x01auth=Basic t\x01\x01",
            "n,,\x01auth=Bearer t t\x01\x01",
            "n,,\x01auth=Bearer t\x01",
            "n,alice,\x01auth=Bearer t\x01\x01",
        ] {
            assert!(
                BearerMessage::parse(message.as_bytes()).is_err(),
                "{message}"
            );
        }
    }

    proptest! {
        #[test]
        fn any_message_is_read_or_rejected(message in "n?,?(a=)?[a-z]{0,3},?\x01?(auth=)?(Bearer )?[a-z\x01 .]{0,20}\x01{0,2}") {
            if let Ok(read) = BearerMessage::parse(message.as_bytes()) {
                prop_assert!(message.contains(read.token));
            }
        }
    }
}
