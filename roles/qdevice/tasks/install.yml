---
- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Load the variables of this system
  ansible.builtin.include_vars:
    file: "{{ ansible_facts['os_family'] }}.yml"

- name: Check the settings
  ansible.builtin.assert:
    that:
      - qdevice_cluster is match('^[a-z][a-z0-9-]{0,14}$')
      - qdevice_arbitrator in hostvars
    quiet: true
    fail_msg: Set qdevice_cluster to the cluster's name, and qdevice_arbitrator to a host of the inventory

- name: Enable the needed repositories
  ansible.builtin.include_role:
    name: b2ct.cloud.dnf_repositories
  vars:
    dnf_repositories_enabled: "{{ __qdevice_repositories }}"
  when: __qdevice_repositories | length > 0

- name: Create the folder of the systemd drop-in
  b2ct.cloud.file:
    path: "/{{ __qdevice_drop_in | dirname }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write the drop-in before the package starts its service
  b2ct.cloud.config_file:
    src: "{{ __qdevice_drop_in }}.j2"
    dest: "/{{ __qdevice_drop_in }}"
    owner: root
    group: root
    mode: "0644"
  notify: Reload systemd for the quorum device

- name: Install corosync-qnetd or corosync-qdevice
  b2ct.cloud.package:
    name: "{{ __qdevice_arbitrator_packages if __qdevice_is_arbitrator else __qdevice_member_packages }}"
    state: present
  register: __qdevice_installed
