//! Ends a node at once, for tests that run several nodes in one process.
