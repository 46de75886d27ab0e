---
# Seconds for which the other node is asked to outdate its copy. It notices the broken replication after 5 s. It must have
# answered or been fenced before its own deadtime is over and it fences this node.
__drbd_ask_s: "{{ [[drbd_deadtime - 10, 5] | max, 15] | min }}"
__drbd_secret: /etc/b2ct/ha/drbd.secret
__drbd_programs: [b2ct-drbd-tell, b2ct-drbd-verify]
__drbd_here: "{{ drbd_nodes | selectattr('host', 'eq', inventory_hostname) | first | default({}) }}"
__drbd_peer: "{{ drbd_nodes | rejectattr('host', 'eq', inventory_hostname) | first | default({}) }}"
# Folder with one file for each volume that a run has initialized but not formatted yet.
__drbd_unformatted: /var/lib/b2ct/drbd/unformatted
# Volumes keep their minors and ports, and hosts their IDs, even if the lists are reordered. A reinstalled node takes them from its peer.
__drbd_states_of_both: "{{ [hostvars[__drbd_peer.host].__drbd_deployed | default({}), __drbd_deployed | default({})] }}"
__drbd_minors: >-
  {{ drbd_resources | items2dict(key_name='name', value_name='minor')
     | b2ct.cloud.keep_numbers(__drbd_states_of_both | map(attribute='drbd_minors', default={}) | list | combine) }}
__drbd_slots: "{{ drbd_resources | map('dict2items') | map('selectattr', 'key', 'in', ['minor', 'port']) | map('list') | map('items2dict') | list }}"
__drbd_slot_of_minor: "{{ dict(drbd_resources | map(attribute='minor') | map('int') | zip(__drbd_slots)) }}"
__drbd_resources: >-
  {{ drbd_resources | zip(drbd_resources | map(attribute='name') | map('extract', __drbd_minors) | map('extract', __drbd_slot_of_minor))
     | map('list') | map('combine') | list }}
__drbd_node_ids: >-
  {{ dict(drbd_nodes | map(attribute='name') | zip([0, 1]))
     | b2ct.cloud.keep_numbers(__drbd_states_of_both | map(attribute='drbd_node_ids', default={}) | list | combine
                               | dict2items | selectattr('key', 'in', drbd_nodes | map(attribute='name') | list) | items2dict) }}
__drbd_drop_in: /etc/systemd/system/{{ (drbd_engine == 'heartbeat') | ternary('drbd', 'pacemaker') }}.service.d/b2ct-drbd.conf
