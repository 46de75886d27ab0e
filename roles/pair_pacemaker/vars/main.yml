---
__pair_pacemaker_first: "{{ pair_pacemaker_nodes[0].host | default('') }}"
__pair_pacemaker_group: b2ct-services
__pair_pacemaker_masked: >-
  {{ __pair_pacemaker_known.stdout_lines | default([]) | select('search', ' masked') | map('split') | map('first') | list }}
# A failed service is restarted on the same machine; after three failures the group moves to the other one.
# The priority belongs to the machine that runs the group, so that the other machine waits before it fences.
__pair_pacemaker_meta: {resource-stickiness: 1000, migration-threshold: 3, failure-timeout: 10min, priority: 10}
__pair_pacemaker_clone:
  promotable: true
  promoted-max: 1
  promoted-node-max: 1
  clone-max: 2
  clone-node-max: 1
  notify: true
  interleave: true
__pair_pacemaker_drbd_operations:
  start: {timeout: 240s}
  stop: {timeout: 120s}
  promote: {timeout: 120s}
  demote: {timeout: 120s}
  # The intervals must differ: Pacemaker identifies operations by them.
  monitor-promoted: {name: monitor, role: Promoted, interval: 19s, timeout: 60s}
  monitor-unpromoted: {name: monitor, role: Unpromoted, interval: 23s, timeout: 60s}
__pair_pacemaker_file_system_operations:
  start: {timeout: 120s}
  stop: {timeout: 120s}
  monitor: {interval: 20s, timeout: 60s}
__pair_pacemaker_address_operations:
  start: {timeout: 60s}
  stop: {timeout: 60s}
  monitor: {interval: 10s, timeout: 40s}
__pair_pacemaker_unit_operations:
  start: {timeout: 300s}
  stop: {timeout: 300s}
  monitor: {interval: 20s, timeout: 100s}
