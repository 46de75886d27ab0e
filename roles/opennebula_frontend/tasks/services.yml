---
- name: Bind each service to loopback
  ansible.builtin.lineinfile:
    path: /etc/one/{{ item.file }}
    regexp: ^{{ item.section | ternary(' +', '') }}{{ item.key }}\s*:(\s|$)
    line: "{{ item.section | ternary('  ', '') }}{{ item.key }}: 127.0.0.1"
    # A key of a section is only replaced: at the end of the file it would be in another section.
    backrefs: "{{ item.section | length > 0 }}"
    owner: root
    group: oneadmin
    mode: "0640"
  loop: "{{ __opennebula_frontend_listening }}"
  loop_control:
    label: "{{ item.file }}"
  when: __opennebula_frontend_installed.stat.exists
  notify: Restart {{ item.unit }}

# guacd connects to the consoles of virtual machines for FireEdge, whose unit starts it. It asks nobody for a password.
- name: Bind guacd to loopback
  ansible.builtin.copy:
    content: |
      OPTS="-b 127.0.0.1"
    dest: /etc/one/guacd
    owner: root
    group: root
    mode: "0644"
  when: __opennebula_frontend_installed.stat.exists
  notify: Restart opennebula-guacd
