---
- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

- name: Load the variables of this system
  ansible.builtin.include_tasks: facts.yml

- name: Compare the settings with what is deployed
  ansible.builtin.include_tasks: protect.yml

- name: Write the configuration before the packages start their services
  ansible.builtin.include_tasks: configure.yml

- name: Enable the needed repositories
  ansible.builtin.include_role:
    name: b2ct.cloud.dnf_repositories
  vars:
    dnf_repositories_enabled: "{{ __cluster_repositories }}"
  when: __cluster_repositories | length > 0

# Before Corosync's package: SBD starts with Corosync, which some packages start when they are installed.
- name: Prepare SBD
  ansible.builtin.include_tasks: sbd.yml
  when: cluster_sbd_disks | length > 0

- name: Install Corosync and Pacemaker
  ansible.builtin.include_tasks: install.yml

- name: Join the cluster
  ansible.builtin.include_tasks: run.yml

- name: Configure fencing and lock managers
  ansible.builtin.include_tasks: resources.yml
  when: inventory_hostname == __cluster_first
