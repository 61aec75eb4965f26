//! Which blocks of the journal may contain records, and since when. Pure.
//!
//! Invariants:
//! - a block that may contain a record is never [`Block::Blank`];
//! - a block is old only if it was last written before the round [`Contents::old_before`].

use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Block {
    /// Zeros, or a round without records.
    Blank,
    Recent,
    Old,
    /// An old block that an earlier process has left. It may be blank.
    Inherited,
}

/// The blocks of the ring; see the module.
#[derive(Default)]
pub struct Contents {
    blocks: Vec<Block>,
    old_before: u64,
}

/// Adjacent old blocks.
#[derive(Debug, PartialEq, Eq)]
pub struct OldBlocks {
    pub blocks: Range<u64>,
    pub may_be_blank: bool,
}

impl Contents {
    /// A file of zeros.
    pub fn blank(blocks: u64) -> Self {
        Self::all(Block::Blank, blocks)
    }

    /// The file of an earlier process, whose rounds are invalid.
    pub fn inherited(blocks: u64) -> Self {
        Self::all(Block::Inherited, blocks)
    }

    fn all(block: Block, blocks: u64) -> Self {
        Self {
            blocks: vec![block; blocks as usize],
            old_before: 0,
        }
    }

    /// Adds blank blocks at the end.
    pub fn grow_to(&mut self, blocks: u64) {
        self.blocks.resize(blocks as usize, Block::Blank);
    }

    /// Records that these blocks were overwritten.
    pub fn written(&mut self, blocks: Range<u64>, has_records: bool) {
        let block = match has_records {
            true => Block::Recent,
            false => Block::Blank,
        };
        self.blocks[blocks.start as usize..blocks.end as usize].fill(block);
    }

    pub fn has_records(&self) -> bool {
        self.blocks.iter().any(|block| *block != Block::Blank)
    }

    /// Makes all records old. `next` is the sequence number of the next round.
    pub fn age(&mut self, next: u64) {
        for block in self.blocks.iter_mut().filter(|it| **it == Block::Recent) {
            *block = Block::Old;
            self.old_before = next;
        }
    }

    /// The old blocks belong to rounds before this one.
    pub fn old_before(&self) -> u64 {
        self.old_before
    }

    /// The first old blocks from the block `from` on, at most `most` of them.
    pub fn next_old(&self, from: u64, most: u64) -> Option<OldBlocks> {
        let rest = self.blocks.get(from as usize..)?;
        let is_old = |block: &Block| matches!(block, Block::Old | Block::Inherited);
        let first = rest.iter().position(is_old)?;
        let same = rest[first..].iter().take_while(|it| **it == rest[first]);
        let (start, len) = (from + first as u64, same.take(most as usize).count());
        Some(OldBlocks {
            blocks: start..start + len as u64,
            may_be_blank: rest[first] == Block::Inherited,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwritten_blocks_are_no_longer_old() {
        let old = |contents: &Contents, from| contents.next_old(from, 3).map(|it| it.blocks);
        let mut contents = Contents::blank(10);
        contents.written(0..8, true);
        assert_eq!(old(&contents, 0), None);
        contents.age(4);
        contents.written(0..2, true);
        contents.written(2..3, false);
        assert_eq!(contents.old_before(), 4);
        assert_eq!(old(&contents, 0), Some(3..6));
        assert_eq!(old(&contents, 6), Some(6..8));
        assert_eq!(old(&contents, 8), None);
    }
}
