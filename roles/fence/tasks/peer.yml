---
# The roles of the HA pair include this file, with __fence_peer, __fence_peer_runs and __fence_pair_exists.
- name: Ask the other node's fence devices for its power
  ansible.builtin.command:
    argv: [/usr/local/sbin/b2ct-fence, "{{ __fence_peer }}", check]
  register: __fence_power
  changed_when: false  # read-only
  failed_when: false  # the next tasks report the error

# A device that reports a running node as off belongs to another server. Fencing would succeed, and both nodes would write.
- name: Refuse fence devices that report a running node as off
  ansible.builtin.assert:
    that: __fence_power.rc != 2 or (__fence_pair_exists and not __fence_peer_runs)
    quiet: true
    fail_msg: >-
      {{ inventory_hostname }} cannot fence {{ __fence_peer }}, so a failover would damage the data: a fence device reports that it is off,
      although it runs. Correct the device's address or outlet (fence_nodes), or switch that outlet on
  any_errors_fatal: true

- name: Refuse a new HA pair whose fence devices do not answer
  ansible.builtin.assert:
    that: __fence_power.rc in [0, 2] or __fence_pair_exists
    quiet: true
    fail_msg: &message >-
      {{ inventory_hostname }} cannot fence {{ __fence_peer }}, so a failover would hang: {{ __fence_power.stderr or __fence_power.msg }}.
      Repair the device, or correct its address and user (fence_nodes) and its password (vault_fence_passwords, fence_passwords).
      An IPMI device also needs IPMI over LAN, UDP port 623, and often the options lanplus: true and cipher: 17
  any_errors_fatal: true

# Stopping here would not help an existing pair to fence, and would block its repair and its restore.
- name: Report an existing HA pair whose fence devices do not answer
  ansible.builtin.debug:
    msg: *message
  when: __fence_power.rc not in [0, 2]
  tags: [note]
