---
- name: Create the folder of the service's systemd drop-in
  b2ct.cloud.file:
    path: "/etc/systemd/system/{{ __squid_chosen.service }}.service.d"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write the service's systemd drop-in
  b2ct.cloud.config_file:
    src: etc/systemd/system/squid.service.d/b2ct.conf.j2
    dest: "/etc/systemd/system/{{ __squid_chosen.service }}.service.d/b2ct.conf"
    owner: root
    group: root
    mode: "0644"
  notify:
    - Reload systemd
    - Restart squid
