"""Text for people: output, hints, and the removal of secrets."""
