---
# First, because it must know the name that the host had.
- name: Write the names of the site's nodes
  ansible.builtin.import_tasks: hosts.yml

- name: Set the host name
  ansible.builtin.hostname:
    name: "{{ base_hostname }}"
    use: systemd
  when: base_hostname != ''
