//! The checks, case by case. `tests/protocol/messages.rs` verifies the table of layouts against all
//! messages.

use super::*;

const PRODUCE: i16 = 0;
const METADATA: i16 = 3;
const HEARTBEAT: i16 = 12;
const API_VERSIONS: i16 = 18;
const DESCRIBE_TOPIC_PARTITIONS: i16 = 75;

/// A body of Produce v9: no transaction, acks, timeout, then `topics`.
fn produce(topics: &[u8]) -> Vec<u8> {
    [&[0, 0, 1, 0, 0, 0, 9], topics].concat()
}

#[test]
fn valid_body_is_checked_to_its_end_and_elements_are_counted() {
    let body = produce(&[2, 2, b't', 2, 0, 0, 0, 0, 4, 1, 2, 3, 0, 0, 0]);
    assert_eq!(
        check(PRODUCE, 9, &body),
        Ok(Walked {
            len: body.len(),
            elements: 2,
            tagged_fields: 0,
            string_bytes: 2,
        })
    );
}

#[test]
fn bytes_after_the_last_field_are_ignored() {
    assert_eq!(
        check(API_VERSIONS, 0, &[1, 2, 3]),
        Ok(Walked {
            len: 0,
            elements: 0,
            tagged_fields: 0,
            string_bytes: 0,
        })
    );
}

#[test]
fn count_of_two_billion_topics_in_twelve_bytes_is_rejected() {
    let body = [0xff, 0xff, 0, 1, 0, 0, 0, 9, 0x7f, 0xff, 0xff, 0xff];
    assert_eq!(
        check(PRODUCE, 3, &body),
        Err(ShapeError::BeyondEnd {
            at: 12,
            length: 0x7fff_ffff,
            left: 0
        })
    );
}

#[test]
fn count_is_checked_against_the_minimum_size_of_elements() {
    // Two partitions of Produce v9 need ten bytes, but there are nine.
    let body = produce(&[2, 2, b't', 3, 0, 0, 0, 0, 1, 0, 0, 0, 0]);
    assert_eq!(
        check(PRODUCE, 9, &body),
        Err(ShapeError::BeyondEnd {
            at: 11,
            length: 2,
            left: 9
        })
    );
}

#[test]
fn truncated_bodies_are_rejected() {
    let body = produce(&[2, 2, b't', 2, 0, 0, 0, 0, 4, 1, 2, 3, 0, 0, 0]);
    for cut in 0..body.len() {
        check(PRODUCE, 9, &body[..cut]).unwrap_err();
    }
}

#[test]
fn null_is_accepted_only_in_nullable_fields_and_versions() {
    let null = [0xff; 4];
    assert_eq!(check(METADATA, 0, &null), Err(ShapeError::Null { at: 4 }));
    assert_eq!(check(METADATA, 1, &null).unwrap().len, 4);
    assert_eq!(
        check(METADATA, 1, &[0xff, 0xff, 0xff, 0xfe]),
        Err(ShapeError::Negative { at: 4, length: -2 })
    );
}

#[test]
fn invalid_presence_bytes_are_rejected() {
    assert_eq!(
        check(DESCRIBE_TOPIC_PARTITIONS, 0, &[1, 0, 0, 0, 1, 0xff, 0])
            .unwrap()
            .len,
        7
    );
    assert_eq!(
        check(
            DESCRIBE_TOPIC_PARTITIONS,
            0,
            &[1, 0, 0, 0, 1, 1, 2, b't', 0, 0, 0, 0, 0, 0]
        )
        .unwrap()
        .len,
        14
    );
    assert_eq!(
        check(DESCRIBE_TOPIC_PARTITIONS, 0, &[1, 0, 0, 0, 1, 2, 0]),
        Err(ShapeError::Presence { at: 6 })
    );
}

#[test]
fn strings_above_32767_bytes_are_rejected() {
    let heartbeat = |length: usize| {
        let varint = [
            (length + 1) as u8 | 0x80,
            ((length + 1) >> 7) as u8 | 0x80,
            ((length + 1) >> 14) as u8,
        ];
        [&varint[..], &vec![b'g'; length], &[0, 0, 0, 0, 1, 0, 0]].concat()
    };
    assert!(check(HEARTBEAT, 4, &heartbeat(32767)).is_ok());
    assert_eq!(
        check(HEARTBEAT, 4, &heartbeat(32768)),
        Err(ShapeError::StringTooLong {
            at: 3,
            length: 32768
        })
    );
}

#[test]
fn varints_above_32_bits_are_rejected() {
    assert_eq!(
        check(API_VERSIONS, 3, &[0xff, 0xff, 0xff, 0xff, 0x8f, 0]),
        Err(ShapeError::Varint { at: 5 })
    );
    assert_eq!(
        check(API_VERSIONS, 3, &[0xff, 0xff, 0xff, 0xff, 0x1f]),
        Err(ShapeError::Varint { at: 5 })
    );
    assert_eq!(
        check(API_VERSIONS, 3, &[0x81, 0x80, 0x80, 0x80, 0, 1, 0])
            .unwrap()
            .len,
        7,
        "longer than needed is valid"
    );
}

#[test]
fn known_tagged_fields_have_their_announced_size_and_versions() {
    // Fetch v15 without topics, then ReplicaState: tag 1, 13 bytes.
    let fetch = |size: u8| {
        let fixed = [0; 4 + 4 + 4 + 1 + 8];
        let state = [0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 9, 0];
        [&fixed[..], &[1, 1, 1, 1, 1, size], &state].concat()
    };
    assert!(check(1, 15, &fetch(13)).is_ok());
    assert_eq!(
        check(1, 15, &fetch(12)),
        Err(ShapeError::TaggedSize { at: 40, tag: 1 })
    );
    let with_replica_id = [&[0, 0, 0, 7], &fetch(13)[..]].concat();
    assert_eq!(
        check(1, 14, &with_replica_id),
        Err(ShapeError::TaggedVersion { at: 31, tag: 1 })
    );
}

#[test]
fn unknown_tagged_fields_are_skipped_and_counted() {
    assert_eq!(
        check(API_VERSIONS, 3, &[1, 1, 2, 0, 1, 0xaa, 9, 0]),
        Ok(Walked {
            len: 8,
            elements: 0,
            tagged_fields: 2,
            string_bytes: 0,
        }),
    );
}

#[test]
fn elements_and_tagged_fields_share_one_limit() {
    // DescribeGroups v0 has an array of strings.
    let groups = |count: usize| [&(count as u32).to_be_bytes()[..], &vec![0; 2 * count]].concat();
    assert_eq!(
        check(15, 0, &groups(MAX_ELEMENTS)).unwrap().elements,
        MAX_ELEMENTS
    );
    assert_eq!(
        check(15, 0, &groups(MAX_ELEMENTS + 1)),
        Err(ShapeError::TooManyElements { at: 4 })
    );

    // ApiVersions v3: empty names, then empty tagged fields.
    let tags = |count: usize| {
        [
            &[
                1,
                1,
                count as u8 | 0x80,
                (count >> 7) as u8 | 0x80,
                (count >> 14) as u8,
            ],
            &[5, 0].repeat(count)[..],
        ]
        .concat()
    };
    assert!(check(API_VERSIONS, 3, &tags(MAX_ELEMENTS / 4)).is_ok());
    assert_eq!(
        check(API_VERSIONS, 3, &tags(MAX_ELEMENTS / 4 + 1)).unwrap_err(),
        ShapeError::TooManyElements {
            at: 5 + 2 * MAX_ELEMENTS / 4 + 2
        }
    );
}

#[test]
fn unknown_apis_and_versions_are_rejected() {
    for (api_key, version) in [
        (-1, 0),
        (4, 0),
        (93, 0),
        (93, 0),
        (i16::MAX, 0),
        (PRODUCE, 2),
        (PRODUCE, 14),
        (PRODUCE, -1),
    ] {
        assert_eq!(
            check(api_key, version, &[]),
            Err(ShapeError::Unsupported { api_key, version })
        );
    }
    assert_eq!(
        supported_versions(PRODUCE),
        Some(VersionRange { min: 3, max: 13 })
    );
    assert_eq!(supported_versions(4), None);
}
