---
- name: Check whether this node was a director
  b2ct.cloud.stat:
    path: "{{ __lvs_drop_in }}"
  register: __lvs_directed

- name: Stop being a director
  when: __lvs_directed.stat.exists
  block:
    - name: Stop keepalived
      b2ct.cloud.systemd_service:
        name: keepalived
        enabled: false
        state: stopped

    - name: Remove the director's configuration
      b2ct.cloud.file:
        path: "{{ item }}"
        state: absent
      loop:
        - /etc/keepalived/keepalived.conf
        - /etc/modules-load.d/b2ct-lvs.conf
        - "{{ __lvs_mark }}"
        - "{{ __lvs_drop_in }}"
