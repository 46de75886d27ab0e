---
- name: Write /etc/hosts
  ansible.builtin.template:
    src: etc/hosts.j2
    dest: /etc/hosts
    owner: root
    group: root
    mode: "0644"
    backup: true
  when: base_fqdn != '' or __base_lines_of_hosts | length > 0
