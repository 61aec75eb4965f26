"""The parts of `benches/tiered`."""
