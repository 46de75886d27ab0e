---
- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Load the variables of this system
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Install the NFS client
  b2ct.cloud.package:
    name: "{{ __nfs_client_packages }}"

- name: Install the program that tests a folder
  b2ct.cloud.copy:
    src: nfs-probe
    # With the slash, the folder is created.
    dest: "{{ __nfs_client_program | dirname }}/"
    owner: root
    group: root
    mode: "0755"
    directory_mode: "0755"

# Without a path, findmnt touches no mount point, and so waits for no server.
- name: List what is mounted
  b2ct.cloud.query:
    argv: [findmnt, --raw, --noheadings, --output, "TARGET,FSTYPE,SOURCE"]
  register: __nfs_client_listed
