---
- name: Give oned the proxy
  b2ct.cloud.config_file:
    src: etc/systemd/system/opennebula-proxy.conf.j2
    dest: /etc/systemd/system/opennebula.service.d/b2ct-proxy.conf
    owner: root
    group: root
    mode: "0644"
  when: opennebula_frontend_proxy | length > 0
  notify: Restart oned

- name: Take a former proxy from oned
  ansible.builtin.file:
    path: /etc/systemd/system/opennebula.service.d/b2ct-proxy.conf
    state: absent
  when: opennebula_frontend_proxy | length == 0
  notify: Restart oned
  register: __opennebula_frontend_unproxied

# Not in a handler: oned may start for the first time before handlers run.
- name: Reload systemd for oned's proxy
  ansible.builtin.systemd_service:
    daemon_reload: true
  when: opennebula_frontend_proxy | length > 0 or __opennebula_frontend_unproxied is changed
