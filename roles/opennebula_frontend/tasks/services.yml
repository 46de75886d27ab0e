---
- name: Bind each service to loopback
  b2ct.cloud.lineinfile:
    path: /etc/one/{{ item.file }}
    regexp: ^{{ item.section | ternary('( +)', '') }}{{ item.key }}\s*:(\s|$)
    # The package indents by two blanks, and onecfg by four.
    line: "{{ item.section | ternary(indent, '') }}{{ item.key }}: 127.0.0.1"
    # A setting inside a section is only replaced, never appended: at the end of the file it would land in another section.
    backrefs: "{{ item.section | length > 0 }}"
    owner: root
    group: oneadmin
    mode: "0640"
  vars:
    indent: \1
  loop: "{{ __opennebula_frontend_listening }}"
  loop_control:
    label: "{{ item.file }}"
  when: __opennebula_frontend_installed.stat.exists
  notify: Restart {{ item.unit }}

# Only the package's empty list is replaced: one that an admin has filled stays.
- name: Limit what guests can do through OneGate
  b2ct.cloud.replace:
    path: /etc/one/onegate-server.conf
    regexp: ^:restricted_actions:[ \t]*$(?!(\n[ \t]*(#.*)?)*\n[ \t]*[-\[])
    replace: ":restricted_actions: [{{ __opennebula_frontend_gate_refused | join(', ') }}]"
    owner: root
    group: oneadmin
    mode: "0640"
  when: __opennebula_frontend_installed.stat.exists
  notify: Restart opennebula-gate

# At the package's level, 2, FireEdge logs the arguments and the answer of each call, such as a user's new password.
- name: Let FireEdge log only errors
  b2ct.cloud.lineinfile:
    path: /etc/one/fireedge-server.conf
    regexp: ^debug_level\s*:(\s|$)
    line: "debug_level: 0"
    owner: root
    group: oneadmin
    mode: "0640"
  when: __opennebula_frontend_installed.stat.exists
  notify: Restart opennebula-fireedge

# Sunstone sends browsers there for consoles; the package says localhost.
- name: Tell Sunstone the public address of FireEdge
  b2ct.cloud.lineinfile:
    path: /etc/one/sunstone-server.conf
    regexp: "^:public_fireedge_endpoint:"
    line: ":public_fireedge_endpoint: {{ __opennebula_frontend_url }}"
    owner: root
    group: oneadmin
    mode: "0640"
  when:
    - __opennebula_frontend_line.ruby_sunstone
    - __opennebula_frontend_installed.stat.exists
    - __opennebula_frontend_url | length > 0
  notify: Restart opennebula-sunstone

# guacd connects FireEdge to VM consoles, and is started by FireEdge's unit. It has no authentication.
- name: Bind guacd to loopback
  b2ct.cloud.copy:
    content: |
      OPTS="-b 127.0.0.1"
    dest: /etc/one/guacd
    owner: root
    group: root
    mode: "0644"
  when: __opennebula_frontend_installed.stat.exists
  notify: Restart opennebula-guacd
