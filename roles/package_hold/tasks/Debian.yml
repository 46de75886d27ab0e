---
- name: Install apt's hook for held packages
  b2ct.cloud.copy:
    src: 53b2ct-hold
    dest: /etc/apt/apt.conf.d/53b2ct-hold
    owner: root
    group: root
    mode: "0644"
