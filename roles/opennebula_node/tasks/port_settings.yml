---
- name: Look up the addresses of the other nodes
  b2ct.cloud.query:
    argv: "{{ ['getent', 'ahosts', inventory_hostname] + __opennebula_node_peers }}"
  register: __opennebula_node_lookup
  # 2: a name is unknown.
  failed_when: __opennebula_node_lookup.rc not in [0, 2]
  when: opennebula_node_addresses | length == 0

# A host's own name often stands for a loopback address.
- name: List this node's own addresses
  b2ct.cloud.query:
    argv: [hostname, --all-ip-addresses]
  register: __opennebula_node_own
  when: opennebula_node_addresses | length == 0

- name: Tell the port filter the site's addresses
  b2ct.cloud.template:
    src: etc/b2ct/port-filter.json.j2
    dest: /etc/b2ct/port-filter.json
    owner: root
    group: root
    mode: "0644"
  notify: Reload the port filter
