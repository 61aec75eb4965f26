//! The layout of the responses that a link reads from its source, in the form of
//! [`requests`](super::requests).

use kafka_protocol::messages::ApiKey::*;

use super::layout::*;
use super::{Body, Field};

#[rustfmt::skip] // one row per API
pub(super) static RESPONSES: &[Body] = &[
    body(Produce, 3..=13, 9, &[
        array(&[
            STRING.until(12), UUID.since(13),
            array(&[
                fixed(4 + 2 + 8 + 8), fixed(8).since(5), array(&[fixed(4), MESSAGE]).since(8), MESSAGE.since(8),
                structure(&[fixed(4 + 4)]).since(10).tagged(0),
            ]),
        ]),
        fixed(4), ENDPOINTS.since(10).tagged(0),
    ]),
    body(Fetch, 4..=18, 12, &[
        fixed(4), fixed(2 + 4).since(7),
        array(&[
            STRING.until(12), UUID.since(13),
            array(&[
                fixed(4 + 2 + 8 + 8), fixed(8).since(5), array(&[fixed(8 + 8)]).or_null(), fixed(4).since(11), BYTES.or_null(),
                structure(&[fixed(4 + 8)]).since(12).tagged(0), structure(&[fixed(4 + 4)]).since(12).tagged(1),
                structure(&[fixed(8 + 4)]).since(12).tagged(2),
            ]),
        ]),
        ENDPOINTS.since(16).tagged(0),
    ]),
    body(ListOffsets, 1..=11, 6, &[
        fixed(4).since(2), array(&[STRING, array(&[fixed(4 + 2 + 8 + 8), fixed(4).since(4)])]),
    ]),
    body(Metadata, 0..=13, 9, &[
        fixed(4).since(3), array(&[fixed(4), STRING, fixed(4), STRING.since(1).or_null()]), STRING.since(2).or_null(),
        fixed(4).since(1),
        array(&[
            fixed(2), STRING.or_null_since(12), UUID.since(10), fixed(1).since(1),
            array(&[fixed(2 + 4 + 4), fixed(4).since(7), numbers(4), numbers(4), numbers(4).since(5)]), fixed(4).since(8),
        ]),
        fixed(4).since(8).until(10), fixed(2).since(13),
    ]),
    body(OffsetFetch, 1..=10, 6, &[
        fixed(4).since(3), OFFSETS.until(7), fixed(2).since(2).until(7), array(&[STRING, OFFSETS, fixed(2)]).since(8),
    ]),
    body(FindCoordinator, 0..=6, 3, &[
        fixed(4).since(1), fixed(2).until(3), MESSAGE.since(1).until(3), fixed(4).until(3), STRING.until(3), fixed(4).until(3),
        array(&[STRING, fixed(4), STRING, fixed(4 + 2), MESSAGE]).since(4),
    ]),
    body(DescribeGroups, 0..=6, 5, &[
        fixed(4).since(1),
        array(&[
            fixed(2), MESSAGE.since(6), STRING, STRING, STRING, STRING,
            array(&[STRING, STRING.since(4).or_null(), STRING, STRING, BYTES, BYTES]), fixed(4).since(3),
        ]),
    ]),
    body(ListGroups, 0..=5, 3, &[
        fixed(4).since(1), fixed(2), array(&[STRING, STRING, STRING.since(4), STRING.since(5)]),
    ]),
    body(SaslHandshake, 0..=1, NOT_FLEXIBLE, &[fixed(2), STRINGS]),
    body(ApiVersions, 0..=5, 3, &[
        fixed(2), array(&[fixed(2 + 2 + 2)]), fixed(4).since(1), array(&[STRING, fixed(2 + 2)]).since(3).tagged(0),
        fixed(8).since(3).tagged(1), array(&[STRING, fixed(2 + 2)]).since(3).tagged(2), fixed(1).since(3).tagged(3),
    ]),
    body(InitProducerId, 0..=5, 2, &[fixed(4 + 2 + 8 + 2)]),
    body(DescribeConfigs, 1..=4, 4, &[
        fixed(4),
        array(&[
            fixed(2), MESSAGE, fixed(1), STRING,
            array(&[
                STRING, MESSAGE, fixed(1 + 1 + 1), array(&[STRING, MESSAGE, fixed(1)]), fixed(1).since(3), MESSAGE.since(3),
            ]),
        ]),
    ]),
    body(DescribeLogDirs, 1..=5, 2, &[
        fixed(4), fixed(2).since(3),
        array(&[
            fixed(2), PATTERN, array(&[STRING, array(&[fixed(4 + 8 + 8 + 1)])]), fixed(8 + 8).since(4), fixed(1).since(5),
        ]),
    ]),
    body(SaslAuthenticate, 0..=2, 2, &[fixed(2), MESSAGE, BYTES, fixed(8).since(1)]),
    body(DescribeUserScramCredentials, 0..=0, 0, &[
        fixed(4 + 2), MESSAGE, array(&[STRING, fixed(2), MESSAGE, array(&[fixed(1 + 4)])]),
    ]),
    body(DescribeShareGroupOffsets, 0..=1, 0, &[
        fixed(4),
        array(&[
            STRING, array(&[STRING, UUID, array(&[fixed(4 + 8 + 4), fixed(8).since(1), fixed(2), MESSAGE])]), fixed(2), MESSAGE,
        ]),
    ]),
];

/// A nullable text that names nothing.
const MESSAGE: Field = PATTERN.or_null();
const ENDPOINTS: Field = array(&[fixed(4), STRING, fixed(4), STRING.or_null()]);
/// Committed offsets by topic.
const OFFSETS: Field = array(&[
    STRING.until(9),
    UUID.since(10),
    array(&[fixed(4 + 8), fixed(4).since(5), MESSAGE, fixed(2)]),
]);
