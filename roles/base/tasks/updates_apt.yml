---
- name: Configure automatic updates
  b2ct.cloud.template:
    src: etc/apt/apt.conf.d/{{ item }}.j2
    dest: /etc/apt/apt.conf.d/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [20auto-upgrades, 52b2ct-unattended-upgrades]

- name: Create the folder of the timer's drop-in
  b2ct.cloud.file:
    path: /etc/systemd/system/apt-daily-upgrade.timer.d
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Set the time window of updates
  b2ct.cloud.config_file:
    src: etc/systemd/system/timer.j2
    dest: /etc/systemd/system/apt-daily-upgrade.timer.d/b2ct.conf
    owner: root
    group: root
    mode: "0644"
  notify: [Reload systemd, Restart the timer of updates]

- name: Start the timers of updates
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: "{{ __base_updates_timers }}"
