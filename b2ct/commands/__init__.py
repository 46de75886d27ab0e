"""One module per command: each takes click options, calls a library, and prints a report."""
