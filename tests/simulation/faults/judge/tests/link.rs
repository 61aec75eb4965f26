//! Tests the rules of links with fixed histories.

use super::{at, history, lose, plan, span};
use crate::faults::history::Event::Harm;
use crate::faults::history::Loss::Anything;
use crate::faults::history::{Ending, History, LinkHistory, Register};
use crate::faults::judge::link::judge_links;
use crate::faults::plan::{Flush, Partition, Topic};

/// Both clusters have records 0 to 2. The link ends at second 50.
fn linked(topic: Topic, ending: Ending) -> (LinkHistory, History) {
    let forced = (ending == Ending::SourceLost).then_some(topic);
    let link = LinkHistory {
        source_plan: plan(1, Flush::Auto),
        source: history(topic),
        ending,
        span: span(50),
        caught_up: at(0),
        forced: forced.into_iter().collect(),
        offsets: Vec::new(),
        deleted: 0..0,
        not_adopted: Default::default(),
    };
    (link, history(topic))
}

#[track_caller]
fn assert_verdict(link: &LinkHistory, target: &History, expected: Option<&str>) {
    let found = judge_links(std::slice::from_ref(link), &plan(1, Flush::Auto), target);
    match expected {
        Some(text) => assert!(found.iter().any(|it| it.contains(text)), "{found:?}"),
        None => assert_eq!(found, [""; 0]),
    }
}

fn stop(link: &mut LinkHistory, topic: Topic) {
    let stop = (at(20), "it differs".into());
    link.source.stops.insert(Partition(topic, 0), stop);
}

#[test]
fn only_a_forced_promotion_may_lose_records() {
    for (ending, expected) in [
        (Ending::Mirroring, Some("is missing at 2")),
        (Ending::Promoted, Some("is missing at 2")),
        (Ending::SourceLost, None),
    ] {
        let (link, mut target) = linked(Topic::Plain, ending);
        assert_verdict(&link, &target, None);
        lose(&mut target, 2);
        assert_verdict(&link, &target, expected);
    }
}

#[test]
fn forced_promotion_must_keep_forwarded_records() {
    let (link, mut target) = linked(Topic::Forwarded, Ending::SourceLost);
    lose(&mut target, 2);
    assert_verdict(&link, &target, Some("is missing at 2"));
}

#[test]
fn loss_in_the_target_is_excused_only_after_the_promotion_has_begun() {
    for (second, expected) in [(40, Some("is missing at 2")), (60, None)] {
        let (link, mut target) = linked(Topic::Plain, Ending::Promoted);
        lose(&mut target, 2);
        target.events.push((at(second), Harm(1, Anything)));
        assert_verdict(&link, &target, expected);
    }
}

#[test]
fn mirror_must_have_a_record_at_the_offset_of_the_source() {
    let (link, mut target) = linked(Topic::Plain, Ending::SourceLost);
    for reading in &mut target.readings {
        (reading.uncommitted, reading.committed) = (vec![(0, 0), (1, 2)], vec![(0, 0), (1, 2)]);
    }
    assert_verdict(&link, &target, Some("record 2 was never at 1"));
}

#[test]
fn mirror_must_stop_at_records_that_the_source_has_lost() {
    let (mut link, target) = linked(Topic::Plain, Ending::Mirroring);
    link.source.events.push((at(10), Harm(1, Anything)));
    lose(&mut link.source, 1);
    link.source.writes[2].span = span(15);
    assert_verdict(&link, &target, Some("follows one at 1"));
    lose(&mut link.source, 2);
    link.source.writes[2].span = span(0);
    assert_verdict(&link, &target, Some("has not stopped"));
    stop(&mut link, Topic::Plain);
    assert_verdict(&link, &target, None);
}

#[test]
fn partition_may_stop_only_after_a_loss() {
    let (mut link, target) = linked(Topic::Plain, Ending::Mirroring);
    stop(&mut link, Topic::Plain);
    for (second, expected) in [(10, None), (30, Some("without a loss"))] {
        link.source.events = vec![(at(second), Harm(1, Anything))];
        assert_verdict(&link, &target, expected);
    }
}

#[test]
fn group_must_not_skip_input_whose_output_is_missing() {
    let (mut link, mut target) = linked(Topic::Output, Ending::SourceLost);
    link.source.outputs = vec![(0, 0), (4, 1), (7, 2)];
    lose(&mut target, 2);
    for (offset, expected) in [(7, None), (8, Some("record 2 of its output"))] {
        link.offsets = vec![(Register::ProcessedOffset, offset)];
        assert_verdict(&link, &target, expected);
    }
}
