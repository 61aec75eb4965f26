"""The parts of benches/scale/run."""
