---
- name: Check whether VIPs were set
  b2ct.cloud.stat:
    path: "/etc/systemd/system/{{ __lvs_unit }}"
  register: __lvs_held_before

- name: Remove the VIPs
  b2ct.cloud.systemd_service:
    name: "{{ __lvs_unit }}"
    enabled: false
    state: stopped
  when: __lvs_held_before.stat.exists

- name: Remove their unit and firewall rules
  b2ct.cloud.file:
    path: "{{ item }}"
    state: absent
  loop:
    - /etc/b2ct/lvs/held.nft
    - "/etc/systemd/system/{{ __lvs_unit }}"
  when: __lvs_held_before.stat.exists
