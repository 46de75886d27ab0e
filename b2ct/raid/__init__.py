"""Software RAID on a running node: read its state, and replace a disk."""
