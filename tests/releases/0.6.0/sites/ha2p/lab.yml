---
memory: 768
# A CPU is free when the other VM is off; a control node has more than one, too.
cpus: 2
# A server's firmware takes a minute or more; without it the VM that was switched off would take half of the
# host away from the one that takes over.
self_test: 15
