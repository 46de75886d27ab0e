---
- name: Install the client
  ansible.builtin.import_tasks: install.yml

- name: Mount each folder
  ansible.builtin.include_tasks: mount.yml
  loop: "{{ nfs_client_mounts }}"
  loop_control:
    loop_var: __nfs_client_mount
    label: "{{ __nfs_client_mount.path }}"

- name: Test the folders of datastores
  ansible.builtin.include_tasks: probe.yml
  when: not ansible_check_mode
