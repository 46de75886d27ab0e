---
# Every variable is described in meta/argument_specs.yml.
qdevice_cluster: ""
qdevice_arbitrator: ""
