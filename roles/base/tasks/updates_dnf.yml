---
- name: Configure automatic updates
  b2ct.cloud.template:
    src: etc/dnf/automatic.conf.j2
    dest: /etc/dnf/automatic.conf
    owner: root
    group: root
    mode: "0644"

- name: Create the folder of the timer's drop-in
  b2ct.cloud.file:
    path: /etc/systemd/system/dnf-automatic.timer.d
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Set the time window of updates
  b2ct.cloud.config_file:
    src: etc/systemd/system/timer.j2
    dest: /etc/systemd/system/dnf-automatic.timer.d/b2ct.conf
    owner: root
    group: root
    mode: "0644"
  notify: [Reload systemd, Restart the timer of updates]

- name: Start the timer of updates
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: "{{ __base_updates_timers }}"
