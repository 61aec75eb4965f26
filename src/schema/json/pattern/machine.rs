//! Runs a compiled pattern by backtracking, and counts every step.

use super::class::{Class, cases};
use crate::work::{Exhausted, Work};

/// Most entries of the stack, each of 12 bytes. A repeated character takes one.
const STACK: usize = 4 << 20;
/// Largest table of tried choices, in bits.
const TRIED_BITS: usize = 1 << 27;
const UNSET: u32 = u32::MAX;

/// Distances are counted from the operation itself, so that pieces of a program can be copied.
#[derive(Clone, Copy)]
pub enum Op {
    /// An index of [`Program::classes`].
    Class(u32),
    /// Continues at the first distance, and after a failure at the second one.
    Choice(i32, i32),
    Jump(i32),
    Anchor(Anchor),
    /// Stores the position in a slot.
    Save(u32),
    /// Fails if the position is still that in the slot. It ends the repetition of an empty match.
    Advanced(u32),
    /// The text between two consecutive slots, and whether its case is ignored.
    Backreference(u32, bool),
    /// Runs the following operations up to their `Accept`, and then continues at the distance.
    Inner(Inner, i32),
    Accept,
}

#[derive(Clone, Copy)]
pub enum Anchor {
    Start,
    End,
    LineStart,
    LineEnd,
    Boundary(bool),
}

/// A group that is never entered again by backtracking. A lookaround holds its expected result.
#[derive(Clone, Copy)]
pub enum Inner {
    Ahead(bool),
    /// Its operations are in reverse order, and read backwards.
    Behind(bool),
    Atomic {
        backwards: bool,
    },
}

#[derive(Default)]
pub struct Program {
    pub ops: Vec<Op>,
    pub classes: Vec<Class>,
    pub slots: u32,
    pub has_backreference: bool,
}

impl Program {
    pub fn is_found_in(&self, text: &str, work: &mut Work) -> Result<bool, Exhausted> {
        if text.len() >= UNSET as usize {
            return Err(Exhausted);
        }
        work.spend(4 + self.slots as usize / 16)?;
        let mut machine = Machine {
            program: self,
            text,
            work,
            slots: vec![UNSET; self.slots as usize],
            stack: Vec::new(),
            failures: 0,
            tried: Vec::new(),
        };
        let last = match self.ops[0] {
            Op::Anchor(Anchor::Start) => 0,
            _ => text.len(),
        };
        for start in (0..=last).filter(|at| text.is_char_boundary(*at)) {
            if machine.run(0, start, false)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

enum Undo {
    /// The operation and the position of a choice that remains.
    Choice(u32, u32),
    /// A slot and its previous value.
    Slot(u32, u32),
}

struct Machine<'a> {
    program: &'a Program,
    text: &'a str,
    work: &'a mut Work,
    slots: Vec<u32>,
    stack: Vec<Undo>,
    failures: usize,
    /// A bit for each operation and position. Empty until the machine has backtracked for a while.
    tried: Vec<u64>,
}

impl Machine<'_> {
    /// Returns the end of the match. It recurses once for each level of [`Inner`] groups.
    fn run(&mut self, start: usize, mut at: usize, back: bool) -> Result<Option<usize>, Exhausted> {
        let (base, mut index) = (self.stack.len(), start);
        loop {
            self.work.spend(1)?;
            let mut distance = 1;
            let reached = match self.program.ops[index] {
                Op::Accept => return Ok(Some(at)),
                Op::Class(class) => {
                    let class = &self.program.classes[class as usize];
                    self.step(at, back, &|c| class.contains(c))
                }
                Op::Choice(..) if start == 0 && self.was_tried(index, at)? => None,
                Op::Choice(first, second) => {
                    self.push(Undo::Choice((index as i32 + second) as u32, at as u32))?;
                    distance = first;
                    Some(at)
                }
                Op::Jump(to) => {
                    distance = to;
                    Some(at)
                }
                Op::Anchor(anchor) => self.holds(anchor, at).then_some(at),
                Op::Save(slot) => {
                    let previous = std::mem::replace(&mut self.slots[slot as usize], at as u32);
                    self.push(Undo::Slot(slot, previous))?;
                    Some(at)
                }
                Op::Advanced(slot) => (self.slots[slot as usize] != at as u32).then_some(at),
                Op::Backreference(slot, any_case) => self.again(slot, any_case, at, back)?,
                Op::Inner(inner, to) => {
                    distance = to;
                    self.inner(inner, index + 1, at)?
                }
            };
            let next = reached.map(|at| ((index as i32 + distance) as usize, at));
            let Some(next) = next.or_else(|| self.backtrack(base)) else {
                return Ok(None);
            };
            (index, at) = next;
        }
    }

    fn push(&mut self, undo: Undo) -> Result<(), Exhausted> {
        if self.stack.len() == STACK {
            return Err(Exhausted);
        }
        self.stack.push(undo);
        Ok(())
    }

    fn backtrack(&mut self, base: usize) -> Option<(usize, usize)> {
        self.failures += 1;
        while self.stack.len() > base {
            match self.stack.pop()? {
                Undo::Choice(index, at) => return Some((index as usize, at as usize)),
                Undo::Slot(slot, previous) => self.slots[slot as usize] = previous,
            }
        }
        None
    }

    /// Without backreferences, a choice fails again at the same position. Skipping it keeps patterns
    /// such as `^(a+)+$` linear.
    fn was_tried(&mut self, index: usize, at: usize) -> Result<bool, Exhausted> {
        let (ops, positions) = (self.program.ops.len(), self.text.len() + 1);
        if self.tried.is_empty() {
            let bits = ops.saturating_mul(positions);
            let pays = self.failures > 2 * positions + bits / 1024;
            if !pays || bits > TRIED_BITS || self.program.has_backreference {
                return Ok(false);
            }
            self.work.spend(bits / 1024)?;
            self.tried = vec![0; bits.div_ceil(64)];
        }
        let bit = at * ops + index;
        let (word, mask) = (&mut self.tried[bit / 64], 1 << (bit % 64));
        Ok(std::mem::replace(word, *word | mask) & mask != 0)
    }

    fn inner(&mut self, inner: Inner, start: usize, at: usize) -> Result<Option<usize>, Exhausted> {
        let base = self.stack.len();
        let back = matches!(inner, Inner::Behind(_) | Inner::Atomic { backwards: true });
        let end = self.run(start, at, back)?;
        self.work.spend((self.stack.len() - base) / 4)?;
        let choices = |it: &mut Undo| matches!(it, Undo::Choice(..));
        self.stack.extract_if(base.., choices).for_each(drop);
        Ok(match inner {
            Inner::Atomic { .. } => end,
            Inner::Ahead(wanted) | Inner::Behind(wanted) => (end.is_some() == wanted).then_some(at),
        })
    }

    /// The position after the next character, if that is wanted.
    fn step(&self, at: usize, back: bool, wanted: &dyn Fn(char) -> bool) -> Option<usize> {
        if back {
            let c = self.text[..at].chars().next_back()?;
            return wanted(c).then_some(at - c.len_utf8());
        }
        let c = self.text[at..].chars().next()?;
        wanted(c).then_some(at + c.len_utf8())
    }

    /// Matches the text of a group. As in Java, a group that has not matched yet fails.
    fn again(
        &mut self,
        slot: u32,
        any_case: bool,
        at: usize,
        back: bool,
    ) -> Result<Option<usize>, Exhausted> {
        let [start, end] = [slot, slot + 1].map(|it| self.slots[it as usize] as usize);
        let Some(group) = self.text.get(start..end) else {
            return Ok(None);
        };
        self.work.spend(group.len())?;
        let step =
            |at, a: char| self.step(at, back, &|b| a == b || any_case && cases(a) == cases(b));
        Ok(match back {
            true => group.chars().try_rfold(at, step),
            false => group.chars().try_fold(at, step),
        })
    }

    fn holds(&self, anchor: Anchor, at: usize) -> bool {
        let (before, after) = self.text.as_bytes().split_at(at);
        let (before, after) = (before.last(), after.first());
        let is_word = |it: Option<&u8>| it.is_some_and(|c| c.is_ascii_alphanumeric() || *c == b'_');
        match anchor {
            Anchor::Start => before.is_none(),
            Anchor::End => after.is_none(),
            Anchor::LineStart => matches!(before, None | Some(b'\n')),
            Anchor::LineEnd => matches!(after, None | Some(b'\n')),
            Anchor::Boundary(wanted) => (is_word(before) != is_word(after)) == wanted,
        }
    }
}
