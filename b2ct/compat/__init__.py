"""The names of earlier releases, which keep working."""
