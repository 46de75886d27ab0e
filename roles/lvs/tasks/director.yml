---
- name: Keep the services' marks
  ansible.builtin.import_tasks: protect.yml

- name: Install keepalived
  b2ct.cloud.package:
    name: "{{ __lvs_packages }}"
    state: present

# The package scripts restart the daemon, which moves the VIPs.
- name: Leave the updates of keepalived to b2ct update
  ansible.builtin.include_role:
    name: b2ct.cloud.package_hold
  vars:
    package_hold_name: lvs
    package_hold_sources: [keepalived]

# Without it, keepalived may check only web servers and a few other ports.
- name: Allow keepalived in SELinux to check the servers
  b2ct.cloud.selinux:
    booleans: [keepalived_connect_any]

- name: Check whether keepalived is installed
  b2ct.cloud.stat:
    path: "{{ __lvs_program }}"
  register: __lvs_installed

- name: Create the folders that the packages may lack
  b2ct.cloud.file:
    path: "{{ item | dirname }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: ["{{ __lvs_mark }}", "{{ __lvs_drop_in }}"]

- name: Write the rules that mark packets for LVS
  b2ct.cloud.template:
    src: usr/libexec/keepalived/b2ct-lvs-mark.j2
    dest: "{{ __lvs_mark }}"
    owner: root
    group: root
    mode: "0755"
    validate: sh -n %s
  notify: Reload the packet marks

- name: Load and remove the packet marks with keepalived
  b2ct.cloud.config_file:
    src: etc/systemd/system/keepalived.service.d/b2ct.conf.j2
    dest: "{{ __lvs_drop_in }}"
    owner: root
    group: root
    mode: "0644"
  register: __lvs_drop_in_written

- name: Configure keepalived
  b2ct.cloud.template:
    src: etc/keepalived/keepalived.conf.j2
    dest: /etc/keepalived/keepalived.conf
    owner: root
    group: root
    mode: "0644"
    validate: keepalived --config-test --use-file %s
  when: __lvs_installed.stat.exists
  notify: Reload keepalived

- name: Start keepalived and enable it at boot
  b2ct.cloud.systemd_service:
    name: keepalived
    enabled: true
    state: started
    daemon_reload: "{{ __lvs_drop_in_written is changed }}"
  register: __lvs_started
  when: __lvs_installed.stat.exists
