---
- name: Install nftables
  b2ct.cloud.package:
    name: nftables
    state: present

- name: Install the quarantine's packet filter program
  b2ct.cloud.node_program:
    name: jail
    dest: /usr/local/sbin/b2ct-jail

- name: Let oneadmin run the filter program
  b2ct.cloud.template:
    src: etc/sudoers.d/b2ct_jail.j2
    dest: /etc/sudoers.d/b2ct_jail
    owner: root
    group: root
    mode: "0440"
    validate: visudo -cf %s

# Last, because the hook runs the program as soon as this file is there.
- name: Write its settings
  b2ct.cloud.template:
    src: etc/b2ct/jail-gate.json.j2
    dest: /etc/b2ct/jail-gate.json
    owner: root
    group: root
    mode: "0644"
