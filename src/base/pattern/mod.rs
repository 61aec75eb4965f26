//! Regular expressions from clients, with the syntax of RE2. They match whole names. Pure.
//!
//! Invariants:
//! - parsing and compiling take work in proportion to the text and to [`SIZE_MAX`]
//! - a [`Matcher`] takes one step for each byte of a name, plus [`STEPS_MAX`] for all names together

mod class;
mod syntax;
#[cfg(test)]
mod tests;

use crate::hash::HashMap;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::start;
use regex_automata::{Anchored, MatchKind};
use regex_syntax::hir::{Hir, Look};

pub use self::class::Alphabet;
pub use self::syntax::{Invalid, SIZE_MAX};

/// Maximum number of positions in a pattern that a matcher visits to build its states.
const STEPS_MAX: usize = 2_000_000;
/// Maximum memory for the states of a matcher.
const STATES_MAX_BYTES: usize = 32 << 20;

#[derive(Clone, Debug)]
pub struct Pattern(Box<DFA>);

/// A pattern needs too much work for the names that it was compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "matching needs more than {STEPS_MAX} steps or {} MiB; use fewer repetitions", STATES_MAX_BYTES >> 20
)]
pub struct TooExpensive;

impl Pattern {
    /// Checks a pattern without compiling it. Returns its size, which is at most [`SIZE_MAX`].
    pub fn measure(text: &str, alphabet: Alphabet) -> Result<usize, Invalid> {
        syntax::parse(text, alphabet).map(|(_, size)| size)
    }

    pub fn new(text: &str, alphabet: Alphabet) -> Result<Self, Invalid> {
        let (expression, _) = syntax::parse(text, alphabet)?;
        let whole = Hir::concat(vec![expression, Hir::look(Look::End)]);
        let nfa = thompson::Compiler::new()
            .configure(thompson::Config::new().which_captures(WhichCaptures::None))
            .build_from_hir(&whole)
            .map_err(|_| Invalid::TooLarge)?;
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .cache_capacity(STATES_MAX_BYTES)
            .minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa);
        Ok(Self(Box::new(dfa.map_err(|_| Invalid::TooLarge)?)))
    }

    /// Use one matcher for all names of a request: the limit of work applies to the matcher.
    pub fn matcher(&self) -> Matcher<'_> {
        Matcher {
            dfa: &self.0,
            cache: self.0.create_cache(),
            sizes: HashMap::default(),
            steps: 0,
        }
    }
}

/// An automaton that builds its states when a name first needs them. Only that work depends on the
/// pattern, so only that work is counted.
pub struct Matcher<'a> {
    dfa: &'a DFA,
    cache: Cache,
    /// About how many positions in the pattern each state stands for.
    sizes: HashMap<LazyStateID, usize>,
    steps: usize,
}

impl Matcher<'_> {
    pub fn matches(&mut self, name: &str) -> Result<bool, TooExpensive> {
        let dfa = self.dfa;
        let anchored = start::Config::new().anchored(Anchored::Yes);
        let (mut state, _) = self.build(|cache| dfa.start_state(cache, &anchored).ok())?;
        for byte in name.bytes() {
            if state.is_dead() {
                return Ok(false);
            }
            let known = dfa.next_state_untagged(&self.cache, state, byte);
            if !known.is_unknown() {
                state = known;
                continue;
            }
            let (next, size) = self.build(|cache| dfa.next_state(cache, state, byte).ok())?;
            self.steps += size.max(self.sizes[&state]);
            if self.steps > STEPS_MAX {
                return Err(TooExpensive);
            }
            state = next;
        }
        // This is computed at most once for each state, which was already counted.
        let end = dfa.next_eoi_state(&mut self.cache, state);
        Ok(end.map_err(|_| TooExpensive)?.is_match())
    }

    /// Finds or builds a state, and returns it with its size. The library does not report sizes,
    /// but a state takes at least one byte for each position, beside its row of transitions.
    fn build(
        &mut self,
        state: impl FnOnce(&mut Cache) -> Option<LazyStateID>,
    ) -> Result<(LazyStateID, usize), TooExpensive> {
        const BOOKKEEPING_BYTES: usize = 32;
        let row = size_of::<LazyStateID>() << self.dfa.byte_classes().stride2();
        let before = self.cache.memory_usage() + row + BOOKKEEPING_BYTES;
        let state = state(&mut self.cache).ok_or(TooExpensive)?;
        let size = self.cache.memory_usage().saturating_sub(before);
        Ok((state, *self.sizes.entry(state).or_insert(size)))
    }
}
