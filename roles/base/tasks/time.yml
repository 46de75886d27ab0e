---
- name: Write chrony's configuration
  b2ct.cloud.config_file:
    src: etc/chrony/chrony.conf.j2
    dest: "{{ __base_chrony_file }}"
    owner: root
    group: root
    mode: "0644"
    validate: "{{ __base_chrony_validate | default(omit, true) }}"
  when: base_time_servers | length > 0
  notify: Restart chrony

- name: Start chrony and enable it at boot
  b2ct.cloud.systemd_service:
    name: "{{ __base_chrony_unit }}"
    enabled: true
    state: started
