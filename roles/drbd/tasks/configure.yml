---
- name: Install the programs for notification and verification
  b2ct.cloud.template:
    src: usr/local/sbin/{{ item }}.j2
    dest: /usr/local/sbin/{{ item }}
    owner: root
    group: root
    mode: "0755"
    validate: bash -n %s
  loop: "{{ __drbd_programs + [(drbd_engine == 'heartbeat') | ternary('b2ct-drbd-fence-peer', 'b2ct-drbd-cluster')] }}"

- name: Let DRBD bind to an address that is not up yet
  b2ct.cloud.template:
    src: etc/sysctl.d/65-b2ct-drbd.conf.j2
    dest: /etc/sysctl.d/65-b2ct-drbd.conf
    owner: root
    group: root
    mode: "0644"
  register: __drbd_sysctl

- name: Apply the kernel parameter now
  ansible.builtin.command:
    argv: [sysctl, --load, /etc/sysctl.d/65-b2ct-drbd.conf]
  when: __drbd_sysctl is changed and not ansible_check_mode
  changed_when: true  # it runs only after the file has changed

- name: Configure the volumes
  b2ct.cloud.template:
    src: etc/drbd.d/resource.res.j2
    dest: /etc/drbd.d/{{ item.name }}.res
    owner: root
    group: root
    mode: "0600"
    validate: drbdadm --config-file %s dump
  loop: "{{ __drbd_resources }}"
  loop_control:
    label: "{{ item.name }}"
  diff: false
  tags: [risk_network]  # DRBD may reconnect
  when: __drbd_installed.stat.exists
  no_log: "{{ drbd_secure_logging }}"

- name: Create the drop-in folder of the unit that starts the volumes
  b2ct.cloud.file:
    path: "{{ __drbd_drop_in | dirname }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Let that unit wait for the logical volumes at boot
  b2ct.cloud.template:
    src: etc/systemd/system/backing-devices.conf.j2
    dest: "{{ __drbd_drop_in }}"
    owner: root
    group: root
    mode: "0644"
  register: __drbd_order

- name: Install the timer that verifies both copies
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-drbd-verify.service, b2ct-drbd-verify.timer]
  register: __drbd_units

- name: Start the timer
  b2ct.cloud.systemd_service:
    name: b2ct-drbd-verify.timer
    enabled: true
    state: "{{ 'restarted' if __drbd_units is changed else 'started' }}"
    daemon_reload: "{{ __drbd_units is changed or __drbd_order is changed }}"
  when: __drbd_installed.stat.exists

# Pacemaker connects the volumes itself; Heartbeat expects them to be connected.
- name: Enable DRBD's unit at boot, unless Pacemaker connects the copies
  b2ct.cloud.systemd_service:
    name: drbd
    enabled: "{{ drbd_engine == 'heartbeat' }}"
  when: __drbd_installed.stat.exists
