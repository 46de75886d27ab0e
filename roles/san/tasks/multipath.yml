---
- name: Check whether multipath detects the grouping of paths, as newer versions do
  b2ct.cloud.query:
    argv: [multipath, -t]
  register: __san_built_in
  when: __san_ready and 'path_grouping_policy' in san_multipath

- name: Configure multipath
  b2ct.cloud.template:
    src: etc/multipath.conf.j2
    dest: /etc/multipath.conf
    owner: root
    group: root
    mode: "0644"
    backup: true
  notify: Reload multipathd

- name: Start multipathd and enable it at boot
  b2ct.cloud.systemd_service:
    name: multipathd
    enabled: true
    state: started
  when: __san_ready

- name: Reload multipathd now if its configuration changed
  ansible.builtin.meta: flush_handlers
