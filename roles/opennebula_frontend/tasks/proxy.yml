---
- name: Configure oned's HTTP proxy
  b2ct.cloud.config_file:
    src: etc/systemd/system/opennebula-proxy.conf.j2
    dest: /etc/systemd/system/opennebula.service.d/b2ct-proxy.conf
    owner: root
    group: root
    mode: "0644"
  when: opennebula_frontend_proxy | length > 0
  notify: Restart oned

- name: Remove oned's former HTTP proxy
  b2ct.cloud.file:
    path: /etc/systemd/system/opennebula.service.d/b2ct-proxy.conf
    state: absent
  when: opennebula_frontend_proxy | length == 0
  notify: Restart oned
