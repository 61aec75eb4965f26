//! Says whether a group can move now. It asks both clusters again, so that no earlier round counts.

use kafka_protocol::protocol::StrBytes;

use crate::Links;
use crate::source;
use klamm_client::cluster::Topics;
use klamm_client::link::groups::GroupOffsets;
use klamm_client::link::selection::Selection;
use klamm_protocol::links::{DescribedLink, GroupVerdict, Note, note};

impl Links {
    pub(crate) async fn judge_group(&self, link: &DescribedLink, group: &str) -> GroupVerdict {
        match self.read_group(link, group).await {
            Ok((theirs, ours)) => judge(link, group, &theirs, &ours),
            Err(text) => GroupVerdict {
                obstacles: vec![Note::warning(text)],
                is_only_behind: false,
            },
        }
    }

    async fn read_group(
        &self,
        link: &DescribedLink,
        group: &str,
    ) -> Result<(GroupOffsets, GroupOffsets), String> {
        let name = &link.name;
        let running = self
            .running(name)
            .ok_or("This node does not know the link yet.")?;
        if !Selection::of_groups(&running.link.groups)?.test()(group) {
            return Err(format!(
                "Link {name} does not copy this group. `klamm link alter {name} --groups` changes that."
            ));
        }
        let cannot_ask =
            |whom: &str, why: &dyn std::fmt::Display| format!("Cannot ask {whom}: {why}.");
        let source = running
            .source
            .as_ref()
            .map_err(|why| cannot_ask("the source", why))?;
        source::metadata(source, &running.link, Topics::None)
            .await
            .map_err(|why| cannot_ask("the source", &why))?;
        let mut both = Vec::new();
        for (whom, client) in [("the source", source), ("this cluster", &self.own)] {
            let read = client.await_offsets_of_groups(&|it| it == group).await;
            let mut read = read.map_err(|why| cannot_ask(whom, &why))?;
            let found = read.groups.remove(&StrBytes::from(group.to_owned()));
            if let Some(why) = read.error.filter(|_| found.is_none()) {
                return Err(cannot_ask(whom, &why));
            }
            both.push(found);
        }
        let ours = both.pop().flatten();
        let theirs = both
            .pop()
            .flatten()
            .ok_or("The source has no such group, or the link may not describe it.")?;
        if ours.as_ref().is_some_and(|it| !it.has_type_of(&theirs)) {
            return Err("A group of another type has its name in this cluster.".into());
        }
        Ok((theirs, ours.unwrap_or_default()))
    }
}

fn judge(
    link: &DescribedLink,
    group: &str,
    theirs: &GroupOffsets,
    ours: &GroupOffsets,
) -> GroupVerdict {
    let note = |text: String| Note::warning(text);
    let mut lasting = Vec::new();
    let mut passing = Vec::new();
    if theirs.has_members {
        lasting.push(note(
            "It has members at the source. Stop them first.".into(),
        ));
    }
    if ours.has_members {
        lasting.push(note(
            "It has members in this cluster already, so its offsets no longer follow.".into(),
        ));
    }
    if !theirs.unstable.is_empty() {
        passing.push(note(
            "A transaction with its offsets is open at the source.".into(),
        ));
    }
    for (at @ (topic, number), source_offset) in &theirs.offsets {
        let mirror = link.mirror(topic);
        let stored = ours.offsets.get(at);
        let is_copied = stored == Some(source_offset);
        match mirror.map(|mirror| mirror.progress(*number).filter(|it| it.is_stopped)) {
            None => lasting.push(
                note(format!(
                    "It has offsets in topic {topic}, which the link does not copy."
                ))
                .topic(topic),
            ),
            Some(Some(_)) => {
                lasting.push(note(format!("Partition {topic}-{number} is stopped.")).topic(topic))
            }
            Some(None) if is_copied => {}
            Some(None) => {
                let here = stored.map_or("none".into(), |it| it.0.to_string());
                let end = mirror.and_then(|it| match it.is_promoted() {
                    true => it.ends.get(*number as usize).copied(),
                    false => it
                        .progress(*number)
                        .map(|it| it.source_end)
                        .filter(|end| *end >= 0),
                });
                let problem = mirror.and_then(|it| it.progress(*number)?.problem.as_ref());
                let waits = problem.map(|why| format!(" The partition waits: {why}."));
                let cause = if theirs.is_share && stored.is_some_and(|it| it.0 > source_offset.0) {
                    " The offsets of a share group are copied only when they increase. Delete the group in this cluster to copy them again."
                } else if end.is_some_and(|end| end < source_offset.0) {
                    " That is after the last record that the link has seen."
                } else {
                    waits.as_deref().unwrap_or_default()
                };
                let text = format!(
                    "Its offset in {topic}-{number} is {} at the source, and {here} here.{cause}",
                    source_offset.0
                );
                passing.push(note(text).topic(topic));
            }
        }
    }
    // The source may have deleted them to start again. They may also have expired, so the link keeps them.
    let only_here = ours
        .offsets
        .keys()
        .filter(|at| !theirs.offsets.contains_key(*at) && theirs.unstable.is_empty());
    for (topic, number) in only_here.filter(|(topic, _)| link.mirror(topic).is_some()) {
        let text = format!(
            "It has an offset in {topic}-{number} here, and none at the source. `klamm group delete-offsets` removes it."
        );
        lasting.push(note(text).topic(topic));
    }
    if link.link.is_paused && !passing.is_empty() {
        lasting.push(note("The link is paused.".into()));
    }
    lasting.dedup();
    if !lasting.is_empty() {
        return GroupVerdict {
            obstacles: lasting,
            is_only_behind: false,
        };
    }
    let explains = |it: &&Note| it.kind == note::OFFSETS_WAIT || it.group.as_deref() == Some(group);
    let is_behind = !passing.is_empty();
    let causes = link
        .notes
        .iter()
        .filter(explains)
        .filter(|_| is_behind)
        .cloned();
    GroupVerdict {
        obstacles: causes.chain(passing).collect(),
        is_only_behind: is_behind,
    }
}
