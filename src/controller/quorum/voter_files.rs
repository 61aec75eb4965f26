//! The small files next to the log: `voter` has the id and the vote of this voter, `committed` the
//! last entry known to be committed, `held` how much each voter had.
//!
//! All start with a magic number and a CRC32C of the rest. `voter` is replaced atomically and
//! synced before a call returns. The other two are hints: they may be old or missing. They are
//! written in place, and a member of a cluster syncs them regularly.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::entry::{self, read_log_id, read_voter, write_log_id, write_voter};
use super::error::QuorumError;
use super::raft::{Held, LogId, Vote, VoterKey, no_vote};
use klamm_base::disk::{Disk, DiskFile, OpenMode};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{DecodeError, WireReader, WireWriter};

const VOTER: [u8; 4] = *b"klmV";
const COMMITTED: [u8; 4] = *b"klmC";
const HELD: [u8; 4] = *b"klmH";
/// Exists from the creation of a new member until it has received something.
const JOINING: &str = "joining";
/// Exists while `klamm cluster recover` changes the node.
pub const RECOVERING: &str = "recovering";
/// `committed` fits in one disk sector. The checksum detects a torn write, and no other data is
/// affected.
const COMMITTED_LEN: usize = 128;
/// One disk sector, enough for 15 voters.
const HELD_LEN: usize = 512;

fn seal(magic: [u8; 4], body: &[u8]) -> Vec<u8> {
    [&magic[..], &crc32c::crc32c(body).to_be_bytes(), body].concat()
}

fn unseal(magic: [u8; 4], bytes: &[u8]) -> Option<&[u8]> {
    let (head, body) = bytes.split_at_checked(8)?;
    (head[..4] == magic && head[4..] == crc32c::crc32c(body).to_be_bytes()).then_some(body)
}

pub struct VoterFiles {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    key: VoterKey,
    vote: Vote,
    committed: Option<Arc<dyn DiskFile>>,
    is_joining: bool,
}

impl VoterFiles {
    /// Reads the files. `None` if the directory has no voter yet.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        node_id: BrokerId,
    ) -> Result<Option<Self>, QuorumError> {
        let Some((key, vote)) = read_voter_file(&*disk, dir)? else {
            return Ok(None);
        };
        if key.id != node_id {
            return Err(QuorumError::OtherNode {
                dir: dir.to_owned(),
                found: key.id,
                expected: node_id,
            });
        }
        Ok(Some(Self {
            is_joining: disk.exists(&dir.join(JOINING)),
            disk,
            dir: dir.to_owned(),
            key,
            vote,
            committed: None,
        }))
    }

    /// Creates the files for this voter.
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        key: VoterKey,
        vote: Vote,
    ) -> Result<Self, QuorumError> {
        let mut files = Self {
            disk,
            dir: dir.to_owned(),
            key,
            vote: no_vote(),
            committed: None,
            is_joining: false,
        };
        files.save_vote(&vote)?;
        Ok(files)
    }

    /// Creates the files for a new member of an existing cluster. The file `joining` says that the
    /// log may still be missing.
    pub fn create_joining(
        disk: Arc<dyn Disk>,
        dir: &Path,
        key: VoterKey,
    ) -> Result<Self, QuorumError> {
        let path = dir.join(JOINING);
        disk.replace(&path, b"")
            .map_err(QuorumError::io("create", &path))?;
        let mut files = Self::create(disk, dir, key, no_vote())?;
        files.is_joining = true;
        Ok(files)
    }

    /// Whether this member has not received anything yet.
    pub fn is_joining(&self) -> bool {
        self.is_joining
    }

    /// The member has a log or a snapshot now.
    pub fn joined(&mut self) -> Result<(), QuorumError> {
        if std::mem::take(&mut self.is_joining) {
            let path = self.dir.join(JOINING);
            self.disk
                .remove_file(&path)
                .map_err(QuorumError::io("remove", &path))?;
        }
        Ok(())
    }

    pub fn key(&self) -> VoterKey {
        self.key
    }

    pub fn vote(&self) -> Vote {
        self.vote
    }

    pub fn save_vote(&mut self, vote: &Vote) -> Result<(), QuorumError> {
        let mut body = Vec::new();
        let mut w = WireWriter::new(&mut body);
        write_voter(&mut w, &self.key);
        w.uvarint(vote.leader_id.term);
        write_voter(&mut w, &vote.leader_id.node_id);
        w.bool(vote.committed);
        let path = self.dir.join("voter");
        self.disk
            .replace(&path, &seal(VOTER, &body))
            .map_err(QuorumError::io("replace", &path))?;
        self.vote = *vote;
        Ok(())
    }

    /// Returns the hint, if it exists and is readable.
    pub fn read_committed(&self) -> Result<Option<LogId>, QuorumError> {
        read_committed_file(&*self.disk, &self.dir)
    }

    pub fn save_committed(&mut self, committed: &LogId) -> Result<(), QuorumError> {
        let path = self.dir.join("committed");
        let file = match &self.committed {
            Some(file) => file,
            None => {
                let file = self
                    .disk
                    .open(&path, OpenMode::ReadWrite)
                    .map_err(QuorumError::io("open", &path))?;
                self.committed.insert(file)
            }
        };
        let mut body = Vec::with_capacity(COMMITTED_LEN);
        write_log_id(&mut body, committed);
        body.resize(COMMITTED_LEN - 8, 0);
        file.write_all_at(&[IoSlice::new(&seal(COMMITTED, &body))], 0)
            .map_err(QuorumError::io("write", &path))
    }
}

/// Reads the id and the vote of a directory's voter; `None` if it has none yet.
pub fn read_voter_file(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Option<(VoterKey, Vote)>, QuorumError> {
    let path = dir.join("voter");
    if !disk.exists(&path) {
        return Ok(None);
    }
    let bytes = disk.read(&path).map_err(QuorumError::io("read", &path))?;
    let damaged = |what: &str| QuorumError::Damaged {
        path: path.clone(),
        at: 0,
        what: what.to_owned(),
    };
    let body = unseal(VOTER, &bytes).ok_or_else(|| damaged("its checksum does not match"))?;
    decode(body).map(Some).map_err(|e| damaged(&e.to_string()))
}

/// Reads the last entry that is known to be committed; `None` if the file is missing or unreadable.
pub fn read_committed_file(disk: &dyn Disk, dir: &Path) -> Result<Option<LogId>, QuorumError> {
    let path = dir.join("committed");
    if !disk.exists(&path) {
        return Ok(None);
    }
    let bytes = disk.read(&path).map_err(QuorumError::io("read", &path))?;
    Ok(unseal(COMMITTED, &bytes).and_then(|body| read_log_id(&mut WireReader::new(body)).ok()))
}

/// Reads how much each voter had; nothing if the file is missing or unreadable.
pub fn read_held(disk: &dyn Disk, dir: &Path) -> Held {
    let bytes = disk.read(&dir.join("held")).unwrap_or_default();
    let held = unseal(HELD, &bytes).map(|body| entry::read_held(&mut WireReader::new(body)));
    held.and_then(Result::ok).unwrap_or_default()
}

pub fn write_held(disk: &dyn Disk, dir: &Path, held: &Held) -> io::Result<()> {
    let mut body = Vec::with_capacity(HELD_LEN);
    entry::write_held(&mut WireWriter::new(&mut body), held);
    body.resize(HELD_LEN - 8, 0);
    let file = disk.open(&dir.join("held"), OpenMode::ReadWrite)?;
    file.write_all_at(&[IoSlice::new(&seal(HELD, &body))], 0)
}

/// Makes both hints durable. `are_new`: their names may not be durable yet.
pub fn sync_hints(disk: &dyn Disk, dir: &Path, are_new: bool) -> io::Result<()> {
    for name in ["held", "committed"] {
        disk.open(&dir.join(name), OpenMode::ReadWrite)?
            .sync_data()?;
    }
    match are_new {
        true => disk.sync_dir(dir),
        false => Ok(()),
    }
}

fn decode(body: &[u8]) -> Result<(VoterKey, Vote), DecodeError> {
    let mut r = WireReader::new(body);
    let key = read_voter(&mut r)?;
    let (term, node, committed) = (r.uvarint()?, read_voter(&mut r)?, r.bool()?);
    Ok((
        key,
        if committed {
            Vote::new_committed(term, node)
        } else {
            Vote::new(term, node)
        },
    ))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::quorum::raft::entry_id;
    use klamm_base::disk::RealDisk;

    const KEY: VoterKey = VoterKey {
        id: 1,
        dir: Uuid::from_u128(700),
    };

    fn create(dir: &Path) -> VoterFiles {
        assert!(
            VoterFiles::open(Arc::new(RealDisk), dir, 1)
                .unwrap()
                .is_none()
        );
        VoterFiles::create(Arc::new(RealDisk), dir, KEY, Vote::new_committed(1, KEY)).unwrap()
    }

    #[test]
    fn directory_keeps_its_voter_and_rejects_another_node() {
        let dir = tempfile::tempdir().unwrap();
        create(dir.path());
        assert_eq!(
            VoterFiles::open(Arc::new(RealDisk), dir.path(), 1)
                .unwrap()
                .unwrap()
                .key(),
            KEY
        );
        let error = VoterFiles::open(Arc::new(RealDisk), dir.path(), 2)
            .err()
            .unwrap();
        assert!(
            error
                .to_string()
                .ends_with("set node.id = 1 or use another directory"),
            "{error}"
        );
    }

    #[test]
    fn votes_survive_a_restart_and_damage_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let mut files = create(dir.path());
        let open = || VoterFiles::open(Arc::new(RealDisk), dir.path(), 1);
        assert_eq!(open().unwrap().unwrap().vote(), Vote::new_committed(1, KEY));
        for vote in [
            Vote::new(3, KEY),
            Vote::new_committed(3, VoterKey { id: 2, ..KEY }),
        ] {
            files.save_vote(&vote).unwrap();
            assert_eq!(
                (files.vote(), open().unwrap().unwrap().vote()),
                (vote, vote)
            );
        }
        let path = dir.path().join("voter");
        let mut bytes = std::fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert!(matches!(open(), Err(QuorumError::Damaged { .. })));
    }

    #[test]
    fn torn_committed_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let mut files = create(dir.path());
        let id = |index| entry_id(1, VoterKey::default(), index);
        for index in [1, 1 << 40, 2] {
            files.save_committed(&id(index)).unwrap();
            assert_eq!(files.read_committed().unwrap(), Some(id(index)));
        }
        let path = dir.path().join("committed");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[9] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(files.read_committed().unwrap(), None);
    }
}
