---
# Compiling the policy takes most of it, and Ceph's servers.
memory: 3072
