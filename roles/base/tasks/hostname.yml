---
- name: Set the host name
  ansible.builtin.hostname:
    name: "{{ base_hostname }}"
    use: systemd
  when: base_hostname != ''

- name: Write the names of the site's nodes
  ansible.builtin.import_tasks: hosts.yml
