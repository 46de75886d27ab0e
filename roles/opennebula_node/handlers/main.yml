---
- name: Restart libvirt
  ansible.builtin.systemd_service:
    name: "{{ item }}"
    state: restarted
  loop: "{{ __opennebula_node_units }}"
  when: not ansible_check_mode

- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Reserve huge pages
  ansible.builtin.systemd_service:
    name: b2ct-hugepages.service
    state: restarted
  when: not ansible_check_mode

# The number of virtual functions cannot change while VMs use them: the unit then fails, and succeeds at the next boot.
- name: Create virtual functions of network cards
  ansible.builtin.systemd_service:
    name: b2ct-virtual-functions.service
    state: restarted
  when: not ansible_check_mode

- name: Restart the port filter
  ansible.builtin.systemd_service:
    name: b2ct-port-filter.service
    state: restarted
  when: not ansible_check_mode

- name: Reload the port filter
  ansible.builtin.systemd_service:
    name: b2ct-port-filter.service
    state: reloaded
  when: not ansible_check_mode
