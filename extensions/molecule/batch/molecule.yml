---
# Real Slurm; the mock oned starts a container for each VM, in which cloud-init reads the VM's context.
driver:
  name: default
