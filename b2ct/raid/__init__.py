"""The software RAIDs of a running node: their state, and the replacement of a disk."""
