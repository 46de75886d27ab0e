---
- name: Write the units of the renewal
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-tls-renew.service, b2ct-tls-renew.timer]
  notify: Reload systemd

- name: Write the units that publish renewed certificates
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-tls-publish.socket, b2ct-tls-publish@.service]
  when: __tls_publishes
  notify: Reload systemd
