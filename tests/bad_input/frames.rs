//! Frames with wrong lengths, incomplete frames, noise, and unknown APIs and versions.

use klamm_broker::api::table;

use crate::bad_input::attack::{Victim, header};
use crate::protocol::support::Random;

#[test]
fn absurd_length_closes_the_connection_without_buffering() {
    let victim = Victim::start(&["socket.request.max.bytes=1000000"]);
    for length in [
        -1,
        i32::MIN,
        -2_000_000_000,
        1_000_001,
        104_857_601,
        i32::MAX,
    ] {
        let mut attacker = victim.attacker();
        attacker.send(&length.to_be_bytes()).is_closed();
        // The broker keeps nothing that follows the length.
        let mut attacker = victim.attacker();
        attacker
            .send(&length.to_be_bytes())
            .send(&vec![0x2a; 4 << 20])
            .is_closed();
    }
    victim.broker.wait_until_it_says(
        "a frame has 2147483647 bytes, but only 0 to 1000000 are allowed (socket.request.max.bytes)",
    );
    victim.still_works();
}

#[test]
fn frame_without_a_header_closes_the_connection() {
    let victim = Victim::start(&[]);
    let whole = header(3, 1);
    for length in 0..whole.len() {
        victim.attacker().send_frame(&whole[..length]).is_closed();
    }
    victim.still_works();
}

#[test]
fn incomplete_frames_release_their_memory() {
    let victim = Victim::start(&[]);
    let descriptors = victim.broker.open_descriptors();
    let mut request = header(3, 1);
    request.extend([0; 40_000]);
    let mut frame = (request.len() as u32).to_be_bytes().to_vec();
    frame.extend(request);
    for cut in [0, 1, 3, 4, 5, 8, 11, 100, 20_000, frame.len() - 1] {
        victim
            .attacker()
            .send(&frame[..cut])
            .finish_sending()
            .is_closed();
        // The same, with a reset instead of an orderly close.
        victim.attacker().send(&frame[..cut]);
    }
    crate::support::waiting::wait_until("the sockets are closed", || {
        victim.broker.open_descriptors() <= descriptors
    });
    victim.still_works();
}

#[test]
fn log_names_a_client_that_is_too_old() {
    let victim = Victim::start(&[]);
    // Fetch version 3, correlation id 7, and a client id of 7 bytes.
    let request = [&[0, 1, 0, 3, 0, 0, 0, 7, 0, 7], &b"billing"[..]].concat();
    victim.attacker().send_frame(&request).is_closed();
    victim.broker.wait_until_it_says(
        "the client 'billing' sent Fetch version 3, but klamm supports 4 to 18; upgrade the client",
    );
}

#[test]
fn unknown_apis_and_versions_close_the_connection_except_api_versions() {
    let victim = Victim::start(&[]);
    for key in [-1, i16::MIN, 4, 5, 6, 7, 99, 1000, i16::MAX] {
        assert!(
            table::find(key).is_none(),
            "API {key} exists; choose another key for this test"
        );
        victim.attacker().send_frame(&header(key, 0)).is_closed();
    }
    for api in table::APIS
        .iter()
        .filter(|api| api.key != table::API_VERSIONS)
    {
        for version in [api.min - 1, api.max + 1, -1, i16::MIN, i16::MAX] {
            victim
                .attacker()
                .send_frame(&header(api.key, version))
                .is_closed();
        }
    }
    for version in [6, 100, i16::MAX, -1, i16::MIN] {
        let mut attacker = victim.attacker();
        let answer = attacker
            .send_frame(&header(table::API_VERSIONS, version))
            .receive_frame();
        // Correlation id, UNSUPPORTED_VERSION, and the table in the form of version 0: an array of
        // key, lowest and highest version.
        assert_eq!(answer[..6], [0, 0, 0, 7, 0, 35], "version {version}");
        let count = u32::from_be_bytes(answer[6..10].try_into().unwrap()) as usize;
        let listed = table::for_clients()
            .filter(|api| !api.name.contains("Telemetry"))
            .count();
        assert_eq!((count, answer.len()), (listed, 10 + 6 * count));
        // The connection stays open, so that the client can ask again.
        assert_eq!(
            attacker
                .send_frame(&header(table::API_VERSIONS, 0))
                .receive_frame()[..6],
            [0, 0, 0, 7, 0, 0]
        );
    }
    victim.still_works();
}

#[test]
fn noise_never_stops_the_broker() {
    let mut victim = Victim::start(&[]);
    let mut random = Random(0x5eed);
    for round in 0..300 {
        let length = random.below(4096) as usize;
        let mut noise: Vec<u8> = (0..length).map(|_| random.number() as u8).collect();
        if round % 3 > 0 && length > 4 {
            // Begins as a valid request, so that the noise reaches its body.
            let api = &table::APIS[random.below(table::APIS.len() as u64) as usize];
            let version = api.min + random.below((api.max - api.min + 1) as u64) as i16;
            noise[..2].copy_from_slice(&api.key.to_be_bytes());
            noise[2..4].copy_from_slice(&version.to_be_bytes());
        }
        let mut attacker = victim.attacker();
        match round % 2 {
            0 => attacker.send(&noise),
            _ => attacker.send_frame(&noise),
        };
        if round % 50 == 0 {
            victim.serves();
        }
    }
    victim.still_works();
}
