---
- name: Refuse a name that apt would ignore
  ansible.builtin.assert:
    that: package_hold_name is match('[A-Za-z0-9-]+$')
    fail_msg: package_hold_name may have only letters, digits and hyphens, but is {{ package_hold_name }}
    quiet: true

- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Load the variables of the distribution
  ansible.builtin.include_vars:
    file: "{{ ansible_facts['os_family'] }}.yml"

- name: Install b2ct-held-packages
  b2ct.cloud.copy:
    src: held-packages.sh
    dest: /usr/local/sbin/b2ct-held-packages
    owner: root
    group: root
    mode: "0755"
