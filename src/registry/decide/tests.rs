//! Random histories of requests: what their records mean, before and after compaction.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::Arc;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::cache::Cache;
use super::draft::Submission;
use super::find::LATEST;
use super::register::register;
use super::scene::{Age, Scene};
use super::{delete, settings};
use crate::model::content::{Content, Reference, Version};
use crate::model::names::{self, ALL_CONTEXTS};
use crate::model::record::Record;
use crate::model::settings::Mode;
use crate::model::state::State;
use klamm_web::Error;

const SUBJECTS: [&str; 4] = ["a", "ab", ":.c:a", ":.c:b"];
const SCOPES: [&str; 5] = ["", ":.c:", "a", ":.c:a", ALL_CONTEXTS];

type Stored = (Vec<u8>, Option<Vec<u8>>);

#[derive(Clone, Debug)]
enum Step {
    Register { size: u8, refers_to: Option<usize> },
    Import { size: u8, id: i32, version: i32 },
    DeleteVersion(i32, bool),
    DeleteSubject(bool),
    DeleteContext,
    Level(usize, Option<&'static str>),
    Mode(usize, Option<Mode>, bool),
}

fn step() -> impl Strategy<Value = Step> {
    use prop::{option, sample::select};
    let modes = select(&[Mode::Import, Mode::ReadWrite, Mode::ReadOnly][..]);
    prop_oneof![
        6 => (1..6u8, option::weighted(0.2, 0..4usize))
            .prop_map(|(size, refers_to)| Step::Register { size, refers_to }),
        3 => (1..6u8, 1..9, 0..5).prop_map(|(size, id, version)| Step::Import { size, id, version }),
        3 => (1..4, any::<bool>()).prop_map(|(number, hard)| Step::DeleteVersion(number, hard)),
        5 => any::<bool>().prop_map(Step::DeleteSubject),
        1 => Just(Step::DeleteContext),
        1 => (0..5usize, option::of(Just("NONE"))).prop_map(|(at, it)| Step::Level(at, it)),
        2 => (0..5usize, option::of(modes), any::<bool>()).prop_map(|(at, it, force)| Step::Mode(at, it, force)),
    ]
}

fn decide(scene: &Scene, subject: &str, step: Step) -> Result<Vec<Record>, Error> {
    let sent = |size: u8| {
        let mut sent = Submission::default();
        let text = format!(r#"{{"type":"int","size":{size}}}"#);
        sent.definition.text = text.into();
        sent
    };
    Ok(match step {
        Step::Register { size, refers_to } => {
            let mut sent = sent(size);
            sent.definition
                .references
                .extend(refers_to.map(|at| Reference {
                    name: SUBJECTS[at].into(),
                    subject: SUBJECTS[at].into(),
                    version: LATEST,
                }));
            register(scene, subject, &sent, false)?.records
        }
        Step::Import { size, id, version } => {
            let mut sent = sent(size);
            (sent.id, sent.version) = (Some(id), version);
            register(scene, subject, &sent, false)?.records
        }
        Step::DeleteVersion(number, hard) => delete::version(scene, subject, number, hard)?.records,
        Step::DeleteSubject(hard) => delete::subject(scene, subject, hard)?.records,
        Step::DeleteContext => delete::context(scene, ".c")?,
        Step::Level(at, None) => settings::delete_config(scene, SCOPES[at])?.records,
        Step::Level(at, level) => {
            let changes = [("compatibility".into(), json!(level))].into_iter();
            settings::change_config(scene, SCOPES[at], changes.collect())?.records
        }
        Step::Mode(at, mode, force) => delete::change_mode(scene, SCOPES[at], mode, force)?,
    })
}

fn replay<'a>(log: impl Iterator<Item = &'a Stored>) -> State {
    let mut state = State::default();
    for (key, value) in log {
        let record = Record::decode(key, value.as_deref(), 0).unwrap().unwrap();
        state.apply(record).unwrap();
    }
    state
}

/// Keeps the last record of each key before `end`, and no tombstones there.
fn compacted(log: &[Stored], end: usize) -> impl Iterator<Item = &Stored> {
    let is_kept = move |at: usize, (key, value): &Stored| {
        at >= end || (value.is_some() && log[at + 1..end].iter().all(|it| it.0 != *key))
    };
    log.iter()
        .enumerate()
        .filter(move |it| is_kept(it.0, it.1))
        .map(|it| it.1)
}

fn assert_references_exist(state: &State) {
    for version in state.in_scope(ALL_CONTEXTS) {
        for reference in &version.definition().references {
            let target = state.version(&reference.subject_in(&version.subject), reference.version);
            assert!(state.referrers(target.unwrap()).any(|it| it == version));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_records_restore_the_state_and_no_id_is_given_twice(
        steps in prop::collection::vec((0..4usize, step()), 1..80),
    ) {
        let (mut state, mut log, cache) = (State::default(), Vec::new(), Cache::default());
        let mut given: HashMap<(String, i32), Arc<Content>> = HashMap::new();
        for (subject, step) in steps {
            let scene = Scene {
                state: &state,
                age: Age::Current,
                kept_ids: &Default::default(),
                max_bytes: usize::MAX,
                session: None,
                cache: &cache,
                has_thread: true,
                needs_thread: Cell::new(false),
            };
            // An import may use the id of a permanently deleted schema.
            let is_import = matches!(step, Step::Import { .. });
            for record in decide(&scene, SUBJECTS[subject], step).unwrap_or_default() {
                if let Record::Version(Version { subject, id, content, .. }) = &record {
                    let earlier = given.insert((names::context_of(subject).into(), *id), content.clone());
                    prop_assert!(is_import || earlier.is_none_or(|it| it == *content));
                }
                log.push(record.encode());
                state.apply(record).unwrap();
            }
            assert_references_exist(&state);
        }
        for end in [0, log.len() / 2, log.len()] {
            prop_assert_eq!(&replay(compacted(&log, end)), &state);
        }
    }
}
