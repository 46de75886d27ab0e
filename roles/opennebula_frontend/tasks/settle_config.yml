---
# A standby node must not keep a configuration that the active one has rejected, or a failover would fail. See the exit codes of "restart".
- name: Forget the rejections of an earlier play
  ansible.builtin.set_fact:
    __opennebula_frontend_rejected: []

- name: Check which services have restored their former configuration on another node
  ansible.builtin.set_fact:
    __opennebula_frontend_rejected: "{{ __opennebula_frontend_rejected + [item.unit] }}"
  loop:
    - {unit: opennebula, result: __opennebula_frontend_start}
    - {unit: opennebula, result: __opennebula_frontend_restarted}
    - {unit: opennebula-scheduler, result: __opennebula_frontend_scheduler_restarted}
    - {unit: opennebula-flow, result: __opennebula_frontend_flow_restarted}
    - {unit: opennebula-gate, result: __opennebula_frontend_gate_restarted}
    - {unit: opennebula-fireedge, result: __opennebula_frontend_fireedge_restarted}
    - {unit: opennebula-sunstone, result: __opennebula_frontend_sunstone_restarted}
  when: 3 in ansible_play_hosts_all | map('extract', hostvars) | map(attribute=item.result ~ '.rc', default=0) | list

- name: Restore their former configuration, or else drop the copies
  ansible.builtin.command:
    argv: >-
      {{ ['python3', '-I', '-', 'restore' if __opennebula_frontend_rejected else 'forget']
         + (__opennebula_frontend_rejected or __opennebula_frontend_managed) }}
    stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
  changed_when: __opennebula_frontend_rejected | length > 0
  # A node that has failed may not have tried the new configuration.
  when: __opennebula_frontend_rejected | length > 0 or ansible_play_hosts | length == ansible_play_hosts_all | length

- name: Refuse a configuration that another node has rejected
  ansible.builtin.fail:
    msg: >-
      {{ __opennebula_frontend_rejected | first }} does not start with the new configuration on the active node,
      so this node has its former one back, too.
  when: __opennebula_frontend_rejected | length > 0
