---
- name: Install the arbitrator
  b2ct.cloud.package:
    name: "{{ __mariadb_arbitrator_packages }}"
    state: present

- name: Configure the arbitrator
  b2ct.cloud.config_file:
    src: etc/sysconfig/garb.j2
    dest: "{{ __mariadb_arbitrator_configuration }}"
    owner: root
    group: root
    mode: "0644"
  notify: Restart the arbitrator

- name: Start the arbitrator and enable it at boot
  b2ct.cloud.systemd_service:
    name: "{{ __mariadb_arbitrator_service }}"
    enabled: true
    state: started
  when: not ansible_check_mode
