---
- name: Install b2ct-ha-alone
  ansible.builtin.copy:
    src: alone.sh
    dest: /usr/local/sbin/b2ct-ha-alone
    owner: root
    group: root
    mode: "0755"
