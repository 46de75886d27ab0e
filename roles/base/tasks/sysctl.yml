---
- name: Write kernel parameters
  b2ct.cloud.template:
    src: etc/sysctl.d/60-b2ct.conf.j2
    dest: /etc/sysctl.d/60-b2ct.conf
    owner: root
    group: root
    mode: "0644"
  notify: Apply kernel parameters
