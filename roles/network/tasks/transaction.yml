---
# Mitogen reuses its connection and is slow to notice a dead one. It replaces only the plugin name "ssh", so the fully qualified name bypasses it.
- name: Choose plain ssh for the confirmation
  ansible.builtin.set_fact:
    __network_connection: "{{ ansible_connection | regex_replace('^ssh$', 'ansible.builtin.ssh') }}"

# The timer starts before the first file changes. From then on the host restores its network by
# itself, even if this run is interrupted.
- name: Start the timer and the change
  ansible.builtin.command:
    argv:
      - "{{ __network_program }}"
      - begin
      - "{{ __network_staged.id }}"
      - "{{ network_confirm_seconds }}"
  changed_when: true # the files and devices change a second later
  tags: [risk_network]

- name: Confirm the change, or report that it was undone
  vars:
    ansible_connection: "{{ __network_connection }}"
  block:
    - name: Confirm over a new connection
      b2ct.cloud.network_confirm:
        id: "{{ __network_staged.id }}"
        timeout: "{{ network_confirm_seconds }}"
      vars:
        ansible_host: "{{ __network_address }}"

  rescue:
    - name: Wait until the change is undone
      b2ct.cloud.network_confirm:
        id: "{{ __network_staged.id }}"
        expect: undone
        timeout: "{{ __network_undo_seconds }}"
      register: __network_undone
      failed_when: false

    - name: Report the undone change
      ansible.builtin.fail:
        msg: >-
          {{ __network_restored if __network_undone.last_error is not defined else __network_unreachable }}
      vars:
        __network_restored: >-
          {{ inventory_hostname }} could not be reached over ssh at {{ __network_address }} within
          {{ network_confirm_seconds }} seconds after its network had changed. The change was undone, and
          the host answers at {{ __network_current_address }} again.
          Undone: {{ __network_changes }}. Correct network_interfaces or site.yml (address, gateway, VLAN, bond, bridge) or the
          switch, then run again.
        __network_unreachable: >-
          {{ inventory_hostname }} answers neither at {{ __network_address }} nor at
          {{ __network_current_address }} ({{ __network_undone.last_error | default('') }}).
          The host undoes the change by itself ({{ __network_changes }}), at the latest when it restarts.
          Log in at its console: /var/log/b2ct/network.log says what happened, and the previous
          files are in /var/lib/b2ct/network.

# Mitogen fails when it closes a dead connection, so only plain ssh is reset. b2ct deploy starts a new Ansible process for the next stage.
- name: Close the connections of plain ssh from before the change
  ansible.builtin.meta: reset_connection
  vars:
    ansible_connection: "{{ __network_connection }}"
