---
# Every variable is described in meta/argument_specs.yml.
pair_pacemaker_nodes: []
pair_pacemaker_address: ""
pair_pacemaker_volumes: []
pair_pacemaker_units: []
pair_pacemaker_fence_delay: 5
pair_pacemaker_timeout: 900
pair_pacemaker_timeout_factor: 1
