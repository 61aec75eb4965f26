//! Deletions by mistake, while the clients work and nodes fail. They are undone when the cluster heals, and the judge
//! excuses nothing for them.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, options_for};
use super::commands::{Running, begin, succeeds};
use super::history::{CountedTime, Span};
use super::plan::{Mistake, Topic};
use super::process::State;

/// The next attempt continues a restore that takes longer.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Mistakes {
    topics: BTreeSet<Topic>,
    /// Since when some may not be undone.
    since: Option<CountedTime>,
    running: Vec<Running>,
}

impl Mistakes {
    pub fn are_pending(&self) -> bool {
        self.since.is_some()
    }
}

impl Cluster {
    /// Begins the command. Another fault may delay or prevent it.
    pub async fn make_mistake(&mut self, mistake: Mistake, topic: Topic) {
        let (name, options) = (topic.name(), self.options());
        let line = match mistake {
            Mistake::Delete => format!("klamm topic delete {name} {options}"),
            Mistake::Trim => format!("klamm topic delete-records {name} --all {options}"),
        };
        self.mistakes.topics.insert(topic);
        let begun = Span::begun(self.operator.recorder.now());
        self.operator.recorder.history().mistakes.push(begun);
        self.mistakes.since.get_or_insert(self.time_limit.now());
        let command = begin(&line);
        for _ in 0..100 {
            if !command.has_ended() {
                sleep(Duration::from_millis(10)).await;
            }
        }
        self.mistakes.running.push(command);
    }

    /// Begins the restores, which meet the faults that are going on.
    pub fn begin_undo(&mut self) {
        let options = self.options();
        let restore =
            |topic: &Topic| begin(&format!("klamm topic restore {} {options}", topic.name()));
        self.mistakes
            .running
            .extend(self.mistakes.topics.iter().map(restore));
    }

    /// One attempt. Succeeds if no running node sees one of the topics in the trash.
    pub async fn undo_mistakes(&mut self) -> Result<(), String> {
        self.mistakes.running.clear();
        let serving = self
            .machines
            .iter()
            .filter(|it| it.state() == State::Serving);
        let nodes = Vec::from_iter(serving.map(|it| options_for(it.address)));
        for options in nodes.iter().filter(|_| !self.mistakes.topics.is_empty()) {
            let trash = succeeds(format!("klamm topic list --deleted --names {options}")).await?;
            let mut names = self.mistakes.topics.iter().map(|it| it.name());
            if let Some(name) = names.find(|name| trash.lines().any(|line| line == *name)) {
                let restore = succeeds(format!("klamm topic restore {name} {options}"));
                return Err(format!(
                    "{name} was in the trash: {:?}",
                    timeout(RESTORE_TIMEOUT, restore).await
                ));
            }
        }
        Ok(())
    }

    /// The status is right to ignore the producers of a deleted topic.
    pub fn end_mistakes(&mut self) {
        let now = self.operator.recorder.now();
        for mistake in &mut self.operator.recorder.history().mistakes {
            mistake.until.get_or_insert(now);
        }
        if let Some(since) = self.mistakes.since.take() {
            self.operator
                .recorder
                .history()
                .statuses
                .retain(|it| it.asked < since);
        }
    }
}
