---
memory: 1536
# Without it, the node that was fenced would take half of the host away from the one that takes over.
self_test: 60
