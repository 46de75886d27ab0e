"""`make test-changed`: find and run the tests that a change can affect."""
