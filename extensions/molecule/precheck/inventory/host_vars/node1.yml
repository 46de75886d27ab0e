---
# The packages come from the image's own sources; memory and processor are those of the test host.
precheck_repositories: []
precheck_names: []
precheck_memory_mb: 512
precheck_virtualization: false
