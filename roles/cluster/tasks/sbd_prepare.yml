---
- name: Inspect SBD's disks, and refuse those that hold data
  b2ct.cloud.sbd_disks:
    disks: "{{ cluster_sbd_disks }}"
    watchdog_timeout: "{{ cluster_sbd_watchdog_timeout }}"
    msgwait: "{{ cluster_sbd_msgwait }}"
    erase: "{{ cluster_sbd_erase }}"
  register: __cluster_sbd_seen
  any_errors_fatal: true  # no other member may initialize a disk that one has refused

- name: Refuse to erase a disk that another member may be using
  ansible.builtin.assert:
    that: __cluster_sbd_seen.erases | length == 0 or __cluster_absent | length == 0
    quiet: true
    fail_msg: >-
      {{ __cluster_sbd_seen.erases | join(', ') }} would be erased, and {{ __cluster_absent | join(', ') }} did not check whether it is in use
      there: run this for all members together
  vars:
    __cluster_absent: "{{ cluster_members.keys() | difference(ansible_play_hosts) }}"

- name: Refuse disks that differ between the members
  ansible.builtin.assert:
    that:
      - __cluster_sbd_all | map(attribute='devices') | unique | length <= 1
      - __cluster_sbd_all | map(attribute='sizes') | unique | length <= 1
    quiet: true
    fail_msg: >-
      The members see the disks of SBD under different names or sizes: {{ __cluster_sbd_all | map(attribute='devices') | unique | join('; ') }};
      {{ __cluster_sbd_all | map(attribute='sizes') | unique | join('; ') }}
  run_once: true

- name: Find the watchdog, and load softdog where there is none
  b2ct.cloud.sbd_watchdog:
    device: "{{ cluster_sbd_watchdog }}"
    module: "{{ cluster_sbd_watchdog_module }}"
  register: __cluster_watchdog

- name: Load the watchdog's module at boot
  b2ct.cloud.template:
    src: etc/modules-load.d/b2ct-watchdog.conf.j2
    dest: "{{ __cluster_watchdog_file }}"
    owner: root
    group: root
    mode: "0644"
  when: __cluster_watchdog.module | length > 0

- name: Load no module where the hardware has a watchdog
  b2ct.cloud.file:
    path: "{{ __cluster_watchdog_file }}"
    state: absent
  when: __cluster_watchdog.module | length == 0

- name: Warn about a software watchdog, which hangs with its kernel
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }} has no hardware watchdog, and uses softdog instead: it does not reset a member whose kernel hangs,
      although the others then consider that member dead. Load the driver of the hardware watchdog (ipmi_watchdog, iTCO_wdt, hpwdt) and name it in site.yml:
      cluster, sbd, watchdog_module (the variable cluster_sbd_watchdog_module).
  when: __cluster_watchdog.software
  tags: [note]

- name: Initialize empty SBD disks
  b2ct.cloud.sbd_disks:
    disks: "{{ cluster_sbd_disks }}"
    watchdog_timeout: "{{ cluster_sbd_watchdog_timeout }}"
    msgwait: "{{ cluster_sbd_msgwait }}"
    erase: "{{ cluster_sbd_erase }}"
    running: "{{ __cluster_sbd_runs }}"
    make: true
  when: inventory_hostname == __cluster_first

- name: Configure SBD
  b2ct.cloud.config_file:
    src: etc/default/sbd.j2
    dest: "{{ __cluster_sbd_file }}"
    owner: root
    group: root
    mode: "0644"
  register: __cluster_sbd_configuration

- name: Create the folder of SBD's systemd drop-in
  b2ct.cloud.file:
    path: /etc/systemd/system/sbd.service.d
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Start SBD after its disks
  b2ct.cloud.config_file:
    src: etc/systemd/system/sbd.service.d/b2ct.conf.j2
    dest: /etc/systemd/system/sbd.service.d/b2ct.conf
    owner: root
    group: root
    mode: "0644"
  register: __cluster_sbd_order

- name: Enable SBD, which starts with Corosync
  b2ct.cloud.systemd_service:
    name: sbd
    enabled: true
    daemon_reload: "{{ __cluster_sbd_order is changed }}"
