"""The parts of `benches/link`."""
