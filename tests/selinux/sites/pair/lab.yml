---
# Compiling the policy takes most of it.
memory: 1536
