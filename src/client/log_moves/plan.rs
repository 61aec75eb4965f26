//! Plans moves between the log directories of one broker, and judges their progress. Pure.
//!
//! A plan treats running moves as finished, so a repeated command does not undo them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::log_dirs::{Dir, Replica};

/// Directories count as even if their shares differ by less than this part of the larger one.
const TOLERANCE: f64 = 0.05;

/// A replica that gets another log directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LogMove {
    pub topic: String,
    pub partition: i32,
    pub from: String,
    pub to: String,
    pub size_bytes: i64,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("no other log directory can take replicas")]
    NoTarget,
    #[error("{dir} has no room for partition {topic}-{partition}")]
    NoRoom {
        dir: String,
        topic: String,
        partition: i32,
    },
}

/// Where the replicas of a broker are, or are on their way to.
pub struct Layout<'a> {
    dirs: &'a [Dir],
    replicas: Vec<Placed<'a>>,
    /// For each directory, after all moves.
    loads: Vec<Load>,
}

struct Placed<'a> {
    replica: &'a Replica,
    /// Indexes of directories.
    from: usize,
    to: usize,
    is_planned: bool,
}

#[derive(Clone, Copy)]
struct Load {
    bytes: i64,
    replicas: usize,
    /// Space that a move frees does not count: other moves may need it before then.
    free: i64,
    capacity: f64,
}

impl Load {
    fn share(&self) -> f64 {
        self.bytes as f64 / self.capacity
    }
}

/// The future replicas by partition, with the index of their directory.
fn futures(dirs: &[Dir]) -> BTreeMap<(&str, i32), (usize, &Replica)> {
    let all = each_replica(dirs).filter(|(_, replica)| replica.future);
    all.map(|(at, it)| ((&*it.topic, it.partition), (at, it)))
        .collect()
}

fn each_replica(dirs: &[Dir]) -> impl Iterator<Item = (usize, &Replica)> {
    let all = dirs.iter().enumerate();
    all.flat_map(|(at, dir)| dir.partitions.iter().map(move |replica| (at, replica)))
}

impl<'a> Layout<'a> {
    pub fn of(dirs: &'a [Dir]) -> Self {
        let load = |dir: &Dir| Load {
            bytes: 0,
            replicas: 0,
            free: dir.usable_bytes.unwrap_or(i64::MAX),
            capacity: dir.total_bytes.unwrap_or(1).max(1) as f64,
        };
        let (futures, mut loads) = (futures(dirs), Vec::from_iter(dirs.iter().map(load)));
        let mut replicas = Vec::new();
        for (from, replica) in each_replica(dirs).filter(|(_, replica)| !replica.future) {
            let future = futures.get(&(&*replica.topic, replica.partition));
            let (to, copy) = future.copied().unwrap_or((from, replica));
            loads[to].bytes += replica.size_bytes;
            loads[to].replicas += 1;
            loads[to].free -= (replica.size_bytes - copy.size_bytes).max(0);
            replicas.push(Placed {
                replica,
                from,
                to,
                is_planned: false,
            });
        }
        Self {
            dirs,
            replicas,
            loads,
        }
    }

    /// The running moves of the replicas that `is_chosen` accepts with their present directory.
    pub fn running(mut self, is_chosen: &dyn Fn(&Replica, usize) -> bool) -> Vec<LogMove> {
        for placed in &mut self.replicas {
            placed.is_planned = is_chosen(placed.replica, placed.from);
        }
        self.moves()
    }

    /// Moves the chosen replicas to the directory with the index `to`. Without one, each goes to the
    /// other directory that has the smallest share of its disk in use.
    pub fn take_out(
        mut self,
        is_chosen: &dyn Fn(&Replica, usize) -> bool,
        to: Option<usize>,
    ) -> Result<Vec<LogMove>, PlanError> {
        let mut chosen = Vec::from_iter(0..self.replicas.len());
        chosen.retain(|n| is_chosen(self.replicas[*n].replica, self.replicas[*n].from));
        // The small ones then even out what the large ones have left.
        chosen.sort_by_key(|n| -self.replicas[*n].replica.size_bytes);
        for n in chosen {
            let Placed { replica, from, .. } = self.replicas[n];
            let running = Some(self.replicas[n].to).filter(|running| *running != from);
            let fitting = || self.emptiest(from, replica.size_bytes);
            let target = to.or(running).or_else(fitting);
            let target = target.or_else(|| self.emptiest(from, 0));
            let target = target.ok_or(PlanError::NoTarget)?;
            let is_new = target != from && Some(target) != running;
            if is_new && self.loads[target].free < replica.size_bytes {
                return Err(PlanError::NoRoom {
                    dir: self.dirs[target].log_dir.clone(),
                    topic: replica.topic.clone(),
                    partition: replica.partition,
                });
            }
            self.place(n, target);
        }
        Ok(self.moves())
    }

    /// Moves replicas until the logs take about the same share of each disk. Each moves at most once.
    pub fn even_out(mut self) -> Vec<LogMove> {
        let mut movable = vec![BTreeSet::new(); self.dirs.len()];
        for (n, placed) in self.replicas.iter_mut().enumerate() {
            placed.is_planned = placed.from != placed.to;
            if !placed.is_planned && placed.replica.size_bytes > 0 {
                movable[placed.from].insert((placed.replica.size_bytes, n));
            }
        }
        loop {
            let mut fullest = Vec::from_iter(0..self.dirs.len());
            fullest.sort_by(|a, b| self.loads[*b].share().total_cmp(&self.loads[*a].share()));
            let step = |from: &usize| Some((*from, self.best_step(*from, &movable[*from])?));
            let Some((from, (entry, to))) = fullest.iter().find_map(step) else {
                return self.moves();
            };
            movable[from].remove(&entry);
            self.place(entry.1, to);
        }
    }

    /// The entry of `movable` that best evens out its directory and the emptiest one, and the latter.
    fn best_step(
        &self,
        from: usize,
        movable: &BTreeSet<(i64, usize)>,
    ) -> Option<((i64, usize), usize)> {
        let to = self.emptiest(from, 1)?;
        let (source, target) = (self.loads[from], self.loads[to]);
        let difference = source.share() - target.share();
        if difference <= source.share() * TOLERANCE {
            return None;
        }
        let ideal = difference / (1.0 / source.capacity + 1.0 / target.capacity);
        // Twice the ideal size would only exchange the roles of the two directories.
        let largest = ((ideal * (2.0 - TOLERANCE)) as i64).min(target.free);
        let ideal = (ideal.round() as i64).min(largest);
        let smaller = movable.range(..=(ideal, usize::MAX)).next_back();
        let larger = movable.range((ideal, 0)..).next();
        let near = [smaller, larger].into_iter().flatten();
        let best = near.filter(|(size, _)| *size <= largest);
        Some((*best.min_by_key(|(size, _)| size.abs_diff(ideal))?, to))
    }

    /// The directory other than `not` with the smallest share, among those that can take `bytes`.
    fn emptiest(&self, not: usize, bytes: i64) -> Option<usize> {
        let usable = (0..self.dirs.len()).filter(|at| {
            let dir = &self.dirs[*at];
            let is_open = dir.error.is_none() && !dir.cordoned && !dir.full;
            *at != not && is_open && self.loads[*at].free >= bytes
        });
        usable.min_by(|a, b| {
            let (a, b) = (self.loads[*a], self.loads[*b]);
            let by_share = a.share().total_cmp(&b.share());
            // Empty replicas do not change the shares.
            match bytes {
                0 => a.replicas.cmp(&b.replicas),
                _ => by_share.then(a.replicas.cmp(&b.replicas)),
            }
        })
    }

    fn place(&mut self, n: usize, to: usize) {
        let placed = &mut self.replicas[n];
        let (before, size) = (placed.to, placed.replica.size_bytes);
        (placed.to, placed.is_planned) = (to, true);
        if to != before {
            self.loads[before].bytes -= size;
            self.loads[before].replicas -= 1;
            self.loads[to].bytes += size;
            self.loads[to].replicas += 1;
            self.loads[to].free -= size;
        }
    }

    /// The planned moves by partition. A move to the present directory is listed if it cancels one.
    fn moves(&self) -> Vec<LogMove> {
        let futures = futures(self.dirs);
        let planned = self.replicas.iter().filter(|it| {
            let is_running = futures.contains_key(&(&*it.replica.topic, it.replica.partition));
            it.is_planned && (it.from != it.to || is_running)
        });
        let mut moves = Vec::from_iter(planned.map(|placed| LogMove {
            topic: placed.replica.topic.clone(),
            partition: placed.replica.partition,
            from: self.dirs[placed.from].log_dir.clone(),
            to: self.dirs[placed.to].log_dir.clone(),
            size_bytes: placed.replica.size_bytes,
        }));
        moves.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        moves
    }
}

/// The state of a plan.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Progress<'a> {
    pub running: usize,
    /// The bytes that the running moves have not copied yet.
    pub missing_bytes: i64,
    /// Moves that have ended, and whose replica is not in its new directory.
    pub failed: Vec<&'a LogMove>,
}

pub fn progress<'a>(moves: &'a [LogMove], dirs: &[Dir]) -> Progress<'a> {
    let present = each_replica(dirs).filter(|(_, replica)| !replica.future);
    let present = present
        .map(|(at, it)| ((&*it.topic, it.partition), (at, it)))
        .collect::<BTreeMap<_, _>>();
    let (futures, mut progress) = (futures(dirs), Progress::default());
    for planned in moves {
        let name = (&*planned.topic, planned.partition);
        let is_target = |(at, _): &&(usize, &Replica)| dirs[*at].log_dir == planned.to;
        match (present.get(&name), futures.get(&name).filter(is_target)) {
            (Some(log), _) if is_target(&log) => {}
            (Some((_, log)), Some((_, copy))) => {
                progress.running += 1;
                progress.missing_bytes += (log.size_bytes - copy.size_bytes).max(0);
            }
            _ => progress.failed.push(planned),
        }
    }
    progress
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory whose replicas are given as partition and size. A negative size is a future replica.
    fn dir(name: &str, total: i64, replicas: &[(i32, i64)]) -> Dir {
        let replica = |&(partition, size): &(i32, i64)| Replica {
            topic: "t".into(),
            partition,
            size_bytes: size.abs(),
            offset_lag: 0,
            future: size < 0,
        };
        let used: i64 = replicas.iter().map(|(_, size)| size.abs()).sum();
        Dir {
            broker: 1,
            log_dir: name.into(),
            total_bytes: Some(total),
            usable_bytes: Some(total - used),
            cordoned: false,
            full: false,
            error: None,
            partitions: replicas.iter().map(replica).collect(),
        }
    }

    fn targets(moves: &[LogMove]) -> String {
        let each = moves.iter().map(|it| format!("{}{}", it.partition, it.to));
        Vec::from_iter(each).join(" ")
    }

    #[test]
    fn directory_is_emptied_into_those_that_are_open_and_have_room() {
        let logs = [(0, 400), (1, 300), (2, 100), (3, 0), (4, 0)];
        let mut dirs = [
            dir("a", 1000, &logs),
            dir("b", 1000, &[]),
            dir("c", 1000, &[]),
        ];
        let plan = |dirs: &[Dir], to| Layout::of(dirs).take_out(&|_, at| at == 0, to);
        assert_eq!(targets(&plan(&dirs, None).unwrap()), "0b 1c 2c 3b 4b");
        assert_eq!(targets(&plan(&dirs, Some(2)).unwrap()), "0c 1c 2c 3c 4c");
        dirs[2].cordoned = true;
        assert_eq!(targets(&plan(&dirs, None).unwrap()), "0b 1b 2b 3b 4b");
        dirs[1].usable_bytes = Some(750);
        let refused = plan(&dirs, None).unwrap_err().to_string();
        assert_eq!(refused, "b has no room for partition t-2");
        assert_eq!(plan(&dirs[..1], None), Err(PlanError::NoTarget));
    }

    #[test]
    fn directories_are_evened_out_by_the_size_of_their_disks() {
        let logs = Vec::from_iter((0..8).map(|n| (n, 100)));
        let plan = |dirs: &[Dir]| Layout::of(dirs).even_out().len();
        assert_eq!(plan(&[dir("a", 1000, &logs), dir("b", 1000, &[])]), 4);
        assert_eq!(plan(&[dir("a", 1000, &logs), dir("b", 3000, &[])]), 6);
        let (odd, even) = (dir("a", 1000, &logs[..4]), dir("b", 1000, &logs[5..]));
        assert_eq!(plan(&[odd, even]), 0, "a move would only exchange them");
        let mixed = dir("a", 9000, &[(0, 5000), (1, 10), (2, 2400), (3, 2500)]);
        let moves = Layout::of(&[mixed, dir("b", 9000, &[])]).even_out();
        assert_eq!(targets(&moves), "0b");
    }

    #[test]
    fn running_moves_are_kept_and_their_progress_is_known() {
        let dirs = [
            dir("a", 1000, &[(0, 100), (1, 100), (3, 0)]),
            dir("b", 1000, &[(2, 100)]),
            dir("c", 1000, &[(1, -30)]),
        ];
        assert_eq!(targets(&Layout::of(&dirs).even_out()), "1c");
        assert_eq!(targets(&Layout::of(&dirs).running(&|_, _| true)), "1c");
        let back = Layout::of(&dirs).take_out(&|_, at| at == 0, Some(0));
        assert_eq!(targets(&back.unwrap()), "1a");

        let moves = [(1, "c"), (2, "b"), (3, "b")].map(|(partition, to)| LogMove {
            topic: "t".into(),
            partition,
            from: "a".into(),
            to: to.into(),
            size_bytes: 100,
        });
        let expected = Progress {
            running: 1,
            missing_bytes: 70,
            failed: vec![&moves[2]],
        };
        assert_eq!(progress(&moves, &dirs), expected);
    }
}
