---
- name: Write the program that creates the bridge
  b2ct.cloud.template:
    src: usr/libexec/b2ct/vm-network.j2
    dest: /usr/libexec/b2ct/vm-network
    owner: root
    group: root
    mode: "0755"
    validate: sh -n %s
  notify: Connect the bridge again
