---
- name: Keep a console's password when its VM is resumed, moved or reverted
  b2ct.cloud.copy:
    src: keep-passwords.sh
    dest: /etc/b2ct/keep-passwords.sh
    owner: root
    group: root
    mode: "0644"

# libvirt gives these passwords to consoles that have none of their own. Nobody is told them, so such a console is locked.
- name: Look for the passwords of consoles without their own
  b2ct.cloud.query:
    argv: [sed, --quiet, --regexp-extended, 's/^\s*(vnc|spice)_password\s*=.*/\1/p', /etc/libvirt/qemu.conf]
  register: __opennebula_node_locked_consoles

- name: Lock consoles that have no password
  ansible.builtin.lineinfile:
    path: /etc/libvirt/qemu.conf
    # VNC uses at most eight characters.
    line: "{{ item }}_password = \"{{ lookup('ansible.builtin.password', '/dev/null', length=8, chars=['ascii_letters', 'digits']) }}\""
  loop: "{{ ['vnc', 'spice'] | reject('in', __opennebula_node_locked_consoles.stdout_lines) }}"
  no_log: "{{ opennebula_node_secure_logging }}"
  diff: false
  notify: Restart libvirt
