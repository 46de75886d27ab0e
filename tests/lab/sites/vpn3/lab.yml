---
memory: 768
cpus: 2
