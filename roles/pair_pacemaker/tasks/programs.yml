---
- name: Install b2ct-ha-alone
  b2ct.cloud.copy:
    src: alone.sh
    dest: /usr/local/sbin/b2ct-ha-alone
    owner: root
    group: root
    mode: "0755"
