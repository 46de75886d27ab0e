"""Rules about the networks and their addresses."""
