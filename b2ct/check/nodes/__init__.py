"""Rules about the nodes: their hardware, disks and operating systems."""
