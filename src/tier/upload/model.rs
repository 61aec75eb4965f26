//! A seeded model of one partition with its log, its metadata and its folder. It runs the decisions of a leader
//! through failed commits, lost manifests, disks that go back, and other clusters that take the bucket over.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use super::draft::Draft;
use super::due::{self, Circumstances};
use super::review::{Facts, Later, review};
use crate::fetch::Tree;
use crate::format::manifest::{Entry, Manifest, Origin};
use crate::format::names::{Kind, Object};
use crate::listing::{Kept, Listing, garbage};
use crate::store::Listed;
use klamm_base::config::TopicConfig;
use klamm_base::deliberate_bug::{Bug, switch_on};
use klamm_base::ids::Offset;
use klamm_base::metadata::uploads::{UploadName, Uploads};
use klamm_base::random::Random;
use klamm_replica::partition::UploadState;

const KEPT_POINTS: usize = 3;
const AT: Circumstances = Circumstances {
    restored_ms: 0,
    is_overdue: true,
    wants_room: false,
    expiry_time: None,
};

#[derive(Clone)]
enum Content {
    /// The ids of the records.
    Part(Vec<u32>),
    Index(Entry),
    List(Manifest),
}

/// What goes back with a disk.
#[derive(Clone, Default)]
struct Cluster {
    id: u32,
    /// The ids of all records that it has had, by offset.
    records: Vec<u32>,
    local_start: Offset,
    deleted_before: Offset,
    uploads: Option<Uploads>,
    is_reviewed: bool,
}

struct Model {
    random: Random,
    bucket: BTreeMap<Object, Content>,
    own: Cluster,
    /// Clusters that are stopped, and copies of disks.
    others: Vec<Cluster>,
    points: VecDeque<Cluster>,
    next_record: u32,
    now: i64,
}

impl Model {
    fn state(&self) -> UploadState {
        let (own, end) = (&self.own, self.own.records.len() as Offset);
        let config = TopicConfig {
            has_remote_storage: true,
            local_retention_ms: 1,
            ..TopicConfig::default()
        };
        UploadState {
            config: Arc::new(config),
            uploads: own.uploads.clone().map(Arc::new),
            deleted_before: own.deleted_before,
            local_start: own.local_start,
            stable_end: end,
            high_watermark: end,
            log_end: end,
            ..UploadState::default()
        }
    }

    fn name(&mut self, sequence: i64) -> UploadName {
        UploadName {
            sequence,
            leader_epoch: 0,
            random: self.random.number(),
        }
    }

    fn list(&self, name: UploadName, kind: Kind) -> Option<Manifest> {
        match self.bucket.get(&Object::new(name, kind))? {
            Content::List(manifest) => Some(Manifest::decode(&manifest.encode()).unwrap()),
            _ => None,
        }
    }

    fn tree(&self, name: UploadName) -> Option<Tree> {
        let root = self.list(name, Kind::Manifest)?;
        let (mut flat, mut pages) = (root.clone(), Vec::new());
        while let Some(at) = flat.entries.iter().position(|it| it.page.is_some()) {
            pages.push(flat.entries[at].name);
            flat.expand(at, self.list(flat.entries[at].name, Kind::Page)?);
        }
        Some(Tree { root, flat, pages })
    }

    fn tree_of(&self, cluster: &Cluster) -> Option<Tree> {
        self.tree(cluster.uploads.as_ref()?.manifest.as_ref()?.name)
    }

    fn listing(&self) -> Listing {
        let listed = self.bucket.iter().map(|(object, content)| Listed {
            name: object.to_string(),
            bytes: if let Content::Part(ids) = content {
                ids.len() as u64
            } else {
                100
            },
        });
        Listing::of(&listed.collect::<Vec<_>>())
    }

    fn upload(&mut self, sequence: i64, offsets: Range<Offset>) -> Entry {
        let ids = self.own.records[offsets.start as usize..offsets.end as usize].to_vec();
        let entry = Entry {
            name: self.name(sequence),
            start: offsets.start,
            end: offsets.end,
            parts: 1,
            bytes: ids.len() as u64,
            max_timestamp: ids[ids.len() - 1].into(),
            ..Entry::default()
        };
        self.bucket
            .insert(Object::new(entry.name, Kind::Part(0)), Content::Part(ids));
        self.bucket.insert(
            Object::new(entry.name, Kind::Index),
            Content::Index(entry.clone()),
        );
        entry
    }

    /// Returns false if the job ends here.
    fn inspect(&mut self, state: &UploadState, draft: &mut Draft) -> bool {
        let (listing, tree) = (self.listing(), self.tree_of(&self.own));
        let newest = listing
            .names(Kind::Manifest)
            .find(|it| it.sequence >= draft.sequence);
        let newest = newest.and_then(|name| Some((name, self.tree(name)?.flat)));
        let is_in_log = newest.as_ref().is_some_and(|(_, it)| {
            it.end > self.own.local_start
                && self.own.records.get(it.end as usize - 1) == Some(&it.end_checksum)
        });
        let limit = due::summary(state).map_or(0, |it| it.name.sequence);
        let indexed = self.bucket.values().filter_map(|content| match content {
            Content::Index(entry) if entry.name.sequence <= limit => Some(entry.clone()),
            _ => None,
        });
        let mut review = review(&Facts {
            state,
            listing: &listing,
            cluster_id: &self.own.id.to_string(),
            committed: tree.as_ref().map(|it| &it.flat),
            indexed: &indexed.collect::<Vec<_>>(),
            later: &Later {
                newest,
                is_in_log,
                has_unreadable: false,
            },
            damaged: &[],
            rewrites: false,
        });
        if review.is_stuck {
            return false;
        }
        if !review.is_correction {
            self.delete_garbage(&listing, tree.as_ref());
        }
        draft.manifest = draft.manifest.take().filter(|_| tree.is_some());
        draft.apply(&mut review, self.now);
        self.own.is_reviewed = !review.is_correction;
        true
    }

    fn delete_garbage(&mut self, listing: &Listing, tree: Option<&Tree>) {
        let (Some(uploads), Some(point)) = (&self.own.uploads, self.points.front()) else {
            return;
        };
        let (Some(oldest), Some(oldest_tree)) = (&point.uploads, self.tree_of(point)) else {
            return;
        };
        let oldest = Kept {
            uploads: oldest,
            tree: Some(&oldest_tree),
        };
        for object in garbage(
            listing.objects(),
            Kept { uploads, tree },
            oldest,
            None,
            Some(self.now),
        ) {
            self.bucket.remove(&object);
        }
    }

    fn job(&mut self, commits: bool) {
        let state = self.state();
        let before = due::summary(&state).and_then(|it| self.list(it.name, Kind::Manifest));
        let mut draft = Draft::after(&state, before.clone(), due::due(&state, AT));
        let is_lost = due::summary(&state).is_some() && self.tree_of(&self.own).is_none();
        if (!self.own.is_reviewed || is_lost || self.random.chance(8))
            && !self.inspect(&state, &mut draft)
        {
            return;
        }
        if draft.due.appends || draft.due.replaces {
            let earlier = draft.manifest.take().filter(|_| !draft.due.replaces);
            let mut manifest = earlier.unwrap_or_else(|| Manifest::empty_at(state.local_start));
            if manifest.end < state.local_start {
                manifest.remove_before(state.local_start);
            }
            if manifest.end < state.log_end {
                manifest.push(self.upload(draft.sequence, manifest.end..state.log_end));
                manifest.end_checksum = self.own.records[manifest.end as usize - 1];
            }
            draft.manifest = Some(manifest);
        }
        while draft.revise(&state, AT) {
            let manifest = draft.manifest.as_mut().unwrap();
            manifest.expand(0, self.list(manifest.entries[0].name, Kind::Page).unwrap());
        }
        let written = draft.is_new(before.as_ref()).then(|| {
            let (sequence, manifest) = (draft.sequence, draft.manifest.as_mut().unwrap());
            manifest.origin = Some(Origin {
                cluster_id: self.own.id.to_string().into(),
                written_ms: self.now,
            });
            for (name, page) in manifest.seal(|| self.name(sequence)) {
                self.bucket
                    .insert(Object::new(name, Kind::Page), Content::List(page));
            }
            let name = self.name(sequence);
            self.bucket.insert(
                Object::new(name, Kind::Manifest),
                Content::List(manifest.clone()),
            );
            manifest.summary(name)
        });
        match draft.uploads(&state, written, Offset::MAX) {
            Some(uploads) if commits => self.own.uploads = Some(uploads),
            Some(_) => self.own.is_reviewed = false,
            None => {}
        }
    }

    /// Another history gets the bucket. The restore points of the former one no longer protect anything.
    fn switch(&mut self) {
        let at = self.random.below(self.others.len() as u64) as usize;
        std::mem::swap(&mut self.own, &mut self.others[at]);
        self.own.is_reviewed = false;
        self.points.clear();
    }

    fn step(&mut self, has_histories: bool) {
        self.now += 1;
        let end = self.own.records.len() as Offset;
        match self.random.below(100) {
            0..40 => {
                self.next_record += 1;
                self.own.records.push(self.next_record);
                let commits = !self.random.chance(6);
                self.job(commits);
            }
            40..60 => self.job(true),
            60..75 => {
                let released = self.own.uploads.as_ref().map_or(0, |it| it.released_to);
                self.own.local_start = self.own.local_start.max(released.min(end));
            }
            75..77 => {
                self.own.deleted_before =
                    end.min(self.own.deleted_before + self.random.below(9) as Offset);
                self.own.local_start = self.own.local_start.max(self.own.deleted_before);
            }
            77..90 if self.own.is_reviewed => {
                self.points.push_back(self.own.clone());
                if self.points.len() > KEPT_POINTS {
                    self.points.pop_front();
                }
            }
            90 if self.own.is_reviewed => {
                let summary = self.own.uploads.as_ref().and_then(|it| it.manifest.clone());
                let lost = summary.map(|it| Object::new(it.name, Kind::Manifest));
                self.bucket.retain(|object, _| Some(*object) != lost);
                self.own.is_reviewed = false;
                self.points.retain(|it| {
                    it.uploads.as_ref().map(|it| &it.manifest)
                        != self.own.uploads.as_ref().map(|it| &it.manifest)
                });
            }
            91..94 if has_histories => {
                let mut copy = self.own.clone();
                // A restored cluster has an id of its own, and a copy of a disk has not.
                copy.id += self.random.below(2) as u32 * self.now as u32;
                self.others.push(copy);
            }
            94..96 if !self.others.is_empty() => self.switch(),
            _ => {}
        }
    }

    /// Whether every uploaded offset has the cluster's own record. Returns the offsets whose objects are missing.
    fn check(&self, cluster: &Cluster) -> Result<usize, String> {
        let Some(summary) = cluster.uploads.as_ref().and_then(|it| it.manifest.as_ref()) else {
            return Ok(0);
        };
        let Some(tree) = self.tree_of(cluster) else {
            return Ok((summary.end - summary.start) as usize + 1);
        };
        let mut missing = 0;
        for entry in &tree.flat.entries {
            let Some(Content::Part(ids)) = self.bucket.get(&Object::new(entry.name, Kind::Part(0)))
            else {
                missing += usize::from(entry.end > cluster.deleted_before);
                continue;
            };
            let first = entry.start.max(cluster.deleted_before);
            let uploaded = |offset: Offset| ids.get((offset - entry.start) as usize);
            let is_other =
                |offset: &Offset| cluster.records.get(*offset as usize) != uploaded(*offset);
            if let Some(offset) = (first..entry.end).find(is_other) {
                return Err(format!(
                    "offset {offset} has the record of another history, in {entry:?} of {:?}",
                    cluster.uploads
                ));
            }
        }
        Ok(missing)
    }
}

fn run(seed: u64, steps: usize, has_histories: bool) -> Result<Model, String> {
    let mut model = Model {
        random: Random(seed),
        bucket: BTreeMap::new(),
        own: Cluster::default(),
        others: Vec::new(),
        points: VecDeque::new(),
        next_record: 0,
        now: 0,
    };
    for step in 0..steps {
        model.step(has_histories);
        let failed = |why: String| format!("seed {seed}, step {step}: {why}");
        model.check(&model.own).map_err(failed)?;
        // An older history may name objects that a newer one has deleted.
        for point in model
            .points
            .iter()
            .filter(|_| !has_histories && step % 8 == 0)
        {
            if model.check(point).map_err(failed)? > 0 {
                return Err(failed("a restore point has lost objects".into()));
            }
        }
    }
    Ok(model)
}

#[test]
fn kept_restore_points_have_their_objects_and_all_else_is_deleted() {
    for seed in 0..u64::from(klamm_base::skip::repetitions(6)) {
        let mut model = run(seed, 600, false).unwrap();
        (0..4).for_each(|_| model.job(true));
        (model.points, model.own.is_reviewed) = ([model.own.clone()].into(), false);
        model.now = i64::MAX / 2;
        model.job(true);
        assert_eq!(model.check(&model.own), Ok(0));
        let tree = model.tree_of(&model.own).unwrap();
        assert!(!tree.pages.is_empty() && tree.flat.end == model.own.records.len() as Offset);
        assert_eq!(
            model.bucket.len(),
            1 + tree.pages.len() + 2 * tree.flat.entries.len()
        );
    }
}

#[test]
fn histories_never_mix() {
    for seed in 0..u64::from(klamm_base::skip::repetitions(150)) {
        run(seed, 150, true).unwrap();
    }
}

#[test]
fn the_model_notices_garbage_that_a_restore_point_needs() {
    switch_on(Some(Bug::GarbageOfRestorePoints));
    let failure = run(0, 600, false).err();
    switch_on(None);
    assert!(failure.is_some_and(|it| it.contains("has lost objects")));
}
