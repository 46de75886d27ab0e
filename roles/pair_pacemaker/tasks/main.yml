---
- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

- name: Compare the settings with what is deployed
  ansible.builtin.include_tasks: protect.yml

- name: Check that each node can fence the other
  ansible.builtin.include_tasks: fencing.yml

- name: Install the program that starts one node alone
  ansible.builtin.import_tasks: programs.yml

- name: Disable the units that Pacemaker starts
  ansible.builtin.include_tasks: units.yml

- name: Configure the services that fail over
  ansible.builtin.include_tasks: resources.yml
  when: inventory_hostname == __pair_pacemaker_first

# The role drbd labels the volumes that it formats. One that an earlier release has formatted may still have no labels.
- name: Set SELinux labels on the volumes
  b2ct.cloud.selinux:
    paths: "{{ pair_pacemaker_volumes | map(attribute='mount') }}"
