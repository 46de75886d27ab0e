---
- name: Create the folders
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop:
    - /etc/systemd/system/heartbeat.service.d
    - /etc/ha.d/resource.d
    - /usr/lib/stonith/plugins/external
    - /usr/local/lib/b2ct-ha

- name: Install the programs that Heartbeat calls
  b2ct.cloud.template:
    src: "{{ item }}.j2"
    dest: /{{ item }}
    owner: root
    group: root
    mode: "0755"
    validate: bash -n %s
  loop:
    - etc/ha.d/resource.d/b2ct-agent
    - etc/ha.d/resource.d/b2ct-unit
    - usr/lib/stonith/plugins/external/b2ct
    - usr/local/lib/b2ct-ha/dopd
    - usr/local/lib/b2ct-ha/drbdadm
    - usr/local/sbin/b2ct-ha-wait
    - usr/local/sbin/b2ct-ha-alone

- name: Install the watcher of the VIP
  b2ct.cloud.config_file:
    src: usr/local/sbin/b2ct-ha-vip.j2
    dest: /usr/local/sbin/b2ct-ha-vip
    owner: root
    group: root
    mode: "0755"
  notify: Restart the watcher of the VIP

- name: Write Heartbeat's systemd drop-in, which waits for the other node
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [heartbeat.service.d/b2ct.conf, b2ct-ha-alone.service, b2ct-ha-vip.service]
  register: __pair_heartbeat_drop_in
