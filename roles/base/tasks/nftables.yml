---
- name: Write nftables' rules
  ansible.builtin.template:
    src: etc/nftables.conf.j2
    dest: /etc/nftables.conf
    owner: root
    group: root
    mode: "0755"
    validate: /usr/sbin/nft -c -f %s
  notify: Reload nftables

# Debian's unit flushes all tables when it stops, as in an update: all security groups would be open.
- name: Let nftables remove only its own rules
  ansible.builtin.copy:
    src: nftables.service.d/b2ct.conf
    dest: /etc/systemd/system/nftables.service.d/
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: base_firewall_bridges
  notify: Reload systemd

- name: Start nftables and enable it at boot
  ansible.builtin.systemd_service:
    name: nftables.service
    enabled: true
    state: started
