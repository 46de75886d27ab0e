---
__pair_pacemaker_first: "{{ pair_pacemaker_nodes[0].host | default('') }}"
__pair_pacemaker_peer: "{{ pair_pacemaker_nodes | map(attribute='host') | reject('eq', inventory_hostname) | first }}"
__pair_pacemaker_group: b2ct-services
__pair_pacemaker_masked: >-
  {{ __pair_pacemaker_known.stdout_lines | default([]) | select('search', ' masked') | map('split') | map('first') | list }}
__pair_pacemaker_unconfigured: "{{ __pair_pacemaker_marks.files | map(attribute='path') | map('regex_replace', '.*/unconfigured-', '') | join('|') }}"
# b2ct-unit of the role pair_heartbeat skips the same units.
__pair_pacemaker_unready: >-
  {{ __pair_pacemaker_masked + pair_pacemaker_units | select('match', '(' ~ __pair_pacemaker_unconfigured ~ ')[-.]') | list }}
# A failed service is restarted on the same node; after three failures the group moves to the other one.
# The priority belongs to the node that runs the group, so that the other node waits before it fences.
__pair_pacemaker_meta: {resource-stickiness: 1000, migration-threshold: 3, failure-timeout: 10min, priority: 10}
__pair_pacemaker_clone:
  promotable: true
  promoted-max: 1
  promoted-node-max: 1
  clone-max: 2
  clone-node-max: 1
  notify: true
  interleave: true
# 20 s is the default of ha.deadtime.
__pair_pacemaker_factor: "{{ [pair_pacemaker_timeout_factor | int, (drbd_deadtime | default(20) | int / 20) | round(0, 'ceil') | int] | max }}"
__pair_pacemaker_drbd_operations:
  start: {timeout: "{{ 240 * __pair_pacemaker_factor | int }}s"}
  stop: {timeout: "{{ 120 * __pair_pacemaker_factor | int }}s"}
  promote: {timeout: "{{ 120 * __pair_pacemaker_factor | int }}s"}
  demote: {timeout: "{{ 120 * __pair_pacemaker_factor | int }}s"}
  # The intervals must differ: Pacemaker identifies operations by them.
  monitor-promoted: {name: monitor, role: Promoted, interval: 19s, timeout: "{{ 60 * __pair_pacemaker_factor | int }}s"}
  monitor-unpromoted: {name: monitor, role: Unpromoted, interval: 23s, timeout: "{{ 60 * __pair_pacemaker_factor | int }}s"}
__pair_pacemaker_file_system_operations:
  start: {timeout: "{{ 120 * __pair_pacemaker_factor | int }}s"}
  stop: {timeout: "{{ 120 * __pair_pacemaker_factor | int }}s"}
  monitor: {interval: 20s, timeout: "{{ 60 * __pair_pacemaker_factor | int }}s"}
__pair_pacemaker_address_operations:
  start: {timeout: "{{ 60 * __pair_pacemaker_factor | int }}s"}
  stop: {timeout: "{{ 60 * __pair_pacemaker_factor | int }}s"}
  monitor: {interval: 10s, timeout: "{{ 40 * __pair_pacemaker_factor | int }}s"}
__pair_pacemaker_unit_operations:
  start: {timeout: "{{ 300 * __pair_pacemaker_factor | int }}s"}
  stop: {timeout: "{{ 300 * __pair_pacemaker_factor | int }}s"}
  monitor: {interval: 20s, timeout: "{{ 100 * __pair_pacemaker_factor | int }}s"}
