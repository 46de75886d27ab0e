---
# The real ARC, its client and Slurm. OpenNebula is a test double and the workers are containers, as in the scenario batch.
driver:
  name: default
