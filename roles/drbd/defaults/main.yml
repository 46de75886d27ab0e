---
# Every variable is described in meta/argument_specs.yml.
drbd_nodes: []
drbd_resources: []
drbd_engine: pacemaker
drbd_deadtime: 20
drbd_resync_rate: 104857600
drbd_tuning: {}
drbd_verify_day: Sun
drbd_erase: []
drbd_secure_logging: true
