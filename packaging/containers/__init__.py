"""The parts of packaging/test-containers."""
