---
# In a separate folder, because upgrades overwrite the package's files.
- name: Create the folder of the site's hooks
  b2ct.cloud.file:
    path: /var/lib/one/remotes/hooks/b2ct
    state: directory
    owner: root
    group: oneadmin
    mode: "0750"

- name: Set up the hook for failed hosts
  ansible.builtin.include_tasks: host_failure.yml
  when: __opennebula_frontend_recovered_hosts | length > 0

- name: Set up the removal of finished workers
  ansible.builtin.include_tasks: finished_workers.yml
  when: opennebula_frontend_workers
