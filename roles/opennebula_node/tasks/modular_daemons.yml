---
# From EL 9 on libvirt's packages enable modular daemons, which conflict with the libvirtd that OpenNebula needs. VMs outlive
# them. Not `mask --now`: it masks first, and a masked unit no longer removes its socket when it stops.
- name: Stop and then mask the modular daemons in favour of libvirtd
  ansible.builtin.command:
    argv: "{{ ['systemctl', item] + __opennebula_node_modular }}"
  loop: [stop, mask]
  changed_when: true
  when: __opennebula_node_modular | length > 0
  tags: [risk_restart]

# virsh prefers such a socket to that of libvirtd, even if nothing listens on it.
- name: Find sockets that the modular daemons have left
  ansible.builtin.find:
    paths: /run/libvirt
    patterns: "{{ __opennebula_node_daemons }}-(admin-)?sock"
    use_regex: true
    file_type: any
  register: __opennebula_node_sockets

- name: Remove these sockets
  b2ct.cloud.file:
    path: "{{ item }}"
    state: absent
  loop: "{{ __opennebula_node_sockets.files | default([]) | map(attribute='path') | sort }}"
