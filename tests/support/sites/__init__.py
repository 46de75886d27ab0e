"""Site files for tests, and helpers that load them."""
