---
- name: Load LVS's modules at boot
  b2ct.cloud.template:
    src: etc/modules-load.d/b2ct-lvs.conf.j2
    dest: /etc/modules-load.d/b2ct-lvs.conf
    owner: root
    group: root
    mode: "0644"
  when: lvs_director

# The units of keepalived and of the VIPs load them too, before they start.
- name: Set kernel parameters
  b2ct.cloud.template:
    src: etc/sysctl.d/65-b2ct-lvs.conf.j2
    dest: /etc/sysctl.d/65-b2ct-lvs.conf
    owner: root
    group: root
    mode: "0644"
  notify: Apply the kernel parameters of LVS
