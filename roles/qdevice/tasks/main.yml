---
- name: Check the variables
  b2ct.cloud.check_variables:
    role: qdevice
  tags: [variables]

# The package would install Corosync, and start it with the distribution's configuration.
- name: Check that Corosync runs with a quorum device
  b2ct.cloud.query:
    argv: [sh, -c, corosync-cmapctl -g quorum.device.model]
  register: __qdevice_model
  failed_when: false
  when: not __qdevice_is_arbitrator

- name: Report a member that is not ready
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }}: no quorum device until the role cluster has started Corosync with cluster_arbitrator_address"
  when: not (__qdevice_is_arbitrator or __qdevice_model.rc == 0 or ansible_check_mode)
  tags: [unfinished]

- name: Set up the quorum device
  when: __qdevice_is_arbitrator or __qdevice_model.rc == 0
  block:
    - name: Install the quorum device
      ansible.builtin.include_tasks: install.yml

    - name: Set up the arbitrator
      ansible.builtin.include_tasks: arbitrator.yml
      when: __qdevice_is_arbitrator and not (ansible_check_mode and __qdevice_installed is changed)

    - name: Connect the members
      ansible.builtin.include_tasks: member.yml
      when: not __qdevice_is_arbitrator and not (ansible_check_mode and __qdevice_installed is changed)
