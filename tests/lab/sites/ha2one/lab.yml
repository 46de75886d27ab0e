---
memory: 2560
# With two emulated processors of QEMU 7.2, Debian 13's kernel can die while it patches its own code ("Oops: int3").
cpus: 1
# A server's firmware takes a minute or more; without it the VM that was switched off would take half of the
# host away from the one that takes over.
self_test: 15
