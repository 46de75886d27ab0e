---
- name: Install the program that fetches the ban list
  b2ct.cloud.node_program:
    name: grid_bans
    dest: /usr/local/sbin/b2ct-grid-bans
  notify: Restart the CE's ban list service

- name: Write the URL of the ban list
  b2ct.cloud.copy:
    content: "{{ {'max_age_days': 7, 'proxy': ''} | combine(grid_ban_list) | to_nice_json }}\n"
    dest: /etc/b2ct/grid-bans.json
    owner: root
    group: root
    mode: "0600"
  notify: Restart the CE's ban list service

- name: Write the unit of the ban list service
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-grid-bans.service.j2
    dest: /etc/systemd/system/b2ct-grid-bans.service
    owner: root
    group: root
    mode: "0644"
  register: __grid_bans_unit
  notify: Restart the CE's ban list service

- name: Start the ban list service with the system
  b2ct.cloud.systemd_service:
    name: b2ct-grid-bans
    enabled: true
    state: started
  when: not (ansible_check_mode and __grid_bans_unit is changed)
