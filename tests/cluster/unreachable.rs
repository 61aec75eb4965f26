//! Nodes that can connect to the others, but accept no connections.
