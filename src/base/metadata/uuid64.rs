//! Ids as Kafka prints them: a UUID in URL-safe base64 without padding, 22 characters
//! (`org.apache.kafka.common.Uuid`).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

/// Formats an id like Kafka's tools and log lines.
pub fn to_string(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id)
}

/// Parses an id in the format of [`to_string`]; `None` if invalid.
pub fn parse(text: &str) -> Option<Uuid> {
    Uuid::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}

/// Creates a random id that Kafka would also assign.
pub fn random() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        if is_acceptable(id) {
            return id;
        }
    }
}

/// Whether Kafka would assign this id. It must not be reserved, and its printed form must not start
/// with a dash, which tools would read as an option.
pub fn is_acceptable(id: Uuid) -> bool {
    !is_reserved_directory(id) && id.as_u128() >> 122 != 62
}

/// The first 100 ids have special meanings such as "unassigned", "lost" and "migrating"
/// (`DirectoryId`).
pub fn is_reserved_directory(id: Uuid) -> bool {
    id.as_u128() < 100
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_like_kafka() {
        // Values printed by Kafka's Uuid.toString.
        for (id, text) in [
            (0u128, "AAAAAAAAAAAAAAAAAAAAAA"),
            (1, "AAAAAAAAAAAAAAAAAAAAAQ"),
            (u128::MAX, "_____________________w"),
            (
                0x00112233_44556677_8899aabb_ccddeeff,
                "ABEiM0RVZneImaq7zN3u_w",
            ),
        ] {
            assert_eq!(to_string(Uuid::from_u128(id)), text);
            assert_eq!(parse(text), Some(Uuid::from_u128(id)));
        }
    }

    #[test]
    fn rejects_invalid_ids() {
        for text in [
            "",
            "AAAAAAAAAAAAAAAAAAAAA",
            "AAAAAAAAAAAAAAAAAAAAAB",
            "AAAAAAAAAAAAAAAAAAAA+A",
            "AAAAAAAAAAAAAAAAAAAAAAAA",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn ids_with_a_leading_dash_and_reserved_ids_are_not_acceptable() {
        let dashed = Uuid::from_u128(62 << 122 | 7);
        assert!(to_string(dashed).starts_with('-'));
        assert!(!is_acceptable(dashed) && !is_acceptable(Uuid::from_u128(99)));
        assert!(is_acceptable(Uuid::from_u128(100)));
    }
}
