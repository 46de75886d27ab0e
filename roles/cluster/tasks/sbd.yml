---
- name: Install SBD
  b2ct.cloud.package:
    name: "{{ __cluster_sbd_packages }}"
    state: present
  register: __cluster_sbd_installed

# In check mode SBD may not be installed, and then cannot inspect the disks.
- name: Prepare SBD's disks and watchdog
  ansible.builtin.include_tasks: sbd_prepare.yml
  when: not (ansible_check_mode and __cluster_sbd_installed is changed)
