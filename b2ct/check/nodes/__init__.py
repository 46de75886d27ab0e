"""Rules about the servers: their hardware, disks and systems."""
