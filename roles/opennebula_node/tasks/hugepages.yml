---
- name: Write the unit that reserves huge pages
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-hugepages.service.j2
    dest: /etc/systemd/system/b2ct-hugepages.service
    owner: root
    group: root
    mode: "0644"
  when: opennebula_node_hugepages | length > 0
  notify:
    - Reload systemd
    - Reserve huge pages

- name: Check whether the unit for huge pages exists
  b2ct.cloud.stat:
    path: /etc/systemd/system/b2ct-hugepages.service
  register: __opennebula_node_hugepages_unit

- name: Reserve huge pages at boot, or stop doing so
  ansible.builtin.systemd_service:
    name: b2ct-hugepages.service
    enabled: "{{ opennebula_node_hugepages | length > 0 }}"
    daemon_reload: true
  when: __opennebula_node_hugepages_unit.stat.exists
