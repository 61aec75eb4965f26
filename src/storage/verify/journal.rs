//! Verifies the journal of a log directory.

use std::path::Path;

use crate::file_error::FileError;
use crate::journal::format::Entry;
use crate::journal::replay::read_rounds;
use klamm_base::disk::RealDisk;
use klamm_protocol::record::batches::batches;

/// Checks that the file has all rounds and batches that a recovery needs.
pub fn verify(path: &Path) -> Result<(), FileError> {
    if !path.exists() {
        return Ok(());
    }
    let rounds = read_rounds(&RealDisk, path)?;
    if let (Some(first), Some(last)) = (rounds.first(), rounds.last())
        && first.sequence > last.oldest
    {
        let missing = format!(
            "rounds {} to {} are damaged; after a power failure, records may be missing",
            last.oldest,
            first.sequence - 1
        );
        return Err(FileError::damaged(path, missing));
    }
    for round in &rounds {
        for entry in round.entries() {
            if let Entry::Records { batches: bytes, .. } = entry
                && let Some(error) = batches(&bytes).find_map(Result::err)
            {
                let damage = format!("round {} has a damaged batch: {error}", round.sequence);
                return Err(FileError::damaged(path, damage));
            }
        }
    }
    Ok(())
}
