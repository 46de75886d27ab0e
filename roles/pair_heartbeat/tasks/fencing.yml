---
- name: Ask the other node's fence devices for its power
  ansible.builtin.command:
    argv: [/usr/local/sbin/b2ct-fence, "{{ __pair_heartbeat_peer.host }}", check]
  register: __pair_heartbeat_power
  changed_when: false  # read-only
  failed_when: false  # the next task reports the error

# A device that reports a running node as off belongs to another server. Fencing would succeed, and both nodes would write.
- name: Refuse fence devices that do not work
  ansible.builtin.assert:
    that: __pair_heartbeat_power.rc == 0 or (__pair_heartbeat_power.rc == 2 and __pair_heartbeat_peer.host not in ansible_play_hosts)
    quiet: true
    fail_msg: >-
      {{ inventory_hostname }} cannot fence {{ __pair_heartbeat_peer.host }}, so a failover would hang or damage the data:
      {{ 'its fence device reports that it is off, although it runs' if __pair_heartbeat_power.rc == 2
         else __pair_heartbeat_power.stderr or __pair_heartbeat_power.msg }}.
      Correct the device's address and user (fence_nodes) and its password (vault_fence_passwords, fence_passwords)
  any_errors_fatal: true
