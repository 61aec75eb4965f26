//! What klamm hands out can be given back, and is stored unchanged or refused.
