---
# Debian 13's ping has no capability, and a minimal system allows no group to open ICMP sockets.
- name: Try ping as oneadmin
  b2ct.cloud.query:
    argv: [runuser, -u, oneadmin, --, ping, -c1, -W3, 127.0.0.1]
  register: __opennebula_frontend_pinged
  failed_when: false  # the next tasks repair it

- name: Allow ICMP sockets for the group oneadmin
  when: __opennebula_frontend_pinged.rc == 2  # 1 means no answer
  block:
    - name: Read the group's ID
      b2ct.cloud.query:
        argv: [id, --group, oneadmin]
      register: __opennebula_frontend_gid

    # A wider range in the distribution's 50-default.conf takes precedence.
    - name: Allow ICMP sockets at boot
      b2ct.cloud.copy:
        content: |
          net.ipv4.ping_group_range = {{ __opennebula_frontend_gid.stdout }} {{ __opennebula_frontend_gid.stdout }}
        dest: /etc/sysctl.d/40-b2ct-ping.conf
        owner: root
        group: root
        mode: "0644"

    - name: Allow ICMP sockets now
      ansible.builtin.command:
        argv: [sysctl, --load, /etc/sysctl.d/40-b2ct-ping.conf]
      changed_when: true  # ping has failed
