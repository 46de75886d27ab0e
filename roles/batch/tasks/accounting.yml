---
- name: Create the folder of slurmdbd's settings in systemd
  b2ct.cloud.file:
    path: /etc/systemd/system/slurmdbd.service.d
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Configure slurmdbd and its database
  b2ct.cloud.template:
    src: "{{ item.path[1:] }}.j2"
    dest: "{{ item.path }}"
    owner: "{{ item.owner }}"
    group: root
    mode: "{{ item.mode }}"
  loop:
    - {path: /etc/systemd/system/b2ct-batch-database.service, owner: root, mode: "0644"}
    - {path: /etc/systemd/system/slurmdbd.service.d/b2ct.conf, owner: root, mode: "0644"}
    - {path: /etc/slurm/slurmdbd.conf, owner: slurm, mode: "0600"}
  loop_control:
    label: "{{ item.path }}"
  register: __batch_accounting

# Not by a handler: that would stop a new slurmdbd while it creates its tables. A running one restarts with its database.
- name: Start the database
  b2ct.cloud.systemd_service:
    name: b2ct-batch-database
    daemon_reload: "{{ __batch_accounting is changed }}"
    state: "{{ (__batch_accounting is changed) | ternary('restarted', 'started') }}"
  when: not (ansible_check_mode and __batch_accounting is changed)

- name: Start slurmdbd with the system
  b2ct.cloud.systemd_service:
    name: slurmdbd
    enabled: true
    state: started
