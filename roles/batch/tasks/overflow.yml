---
- name: Install the client of EC2
  b2ct.cloud.package:
    name: python3-boto3
  when: batch_clouds | selectattr('kind', 'eq', 'ec2') | length > 0

- name: Create the folders for the state of the clouds
  b2ct.cloud.file:
    path: "{{ item.key }}"
    state: directory
    owner: "{{ item.value }}"
    group: "{{ item.value }}"
    mode: "0700"
  loop: "{{ {'/var/lib/b2ct-overflow': 'root', '/var/lib/b2ct-batch': 'slurm'} | dict2items }}"
  loop_control:
    label: "{{ item.key }}"

- name: Offer each job to the clouds, too
  b2ct.cloud.config_file:
    src: etc/slurm/job_submit.lua.j2
    dest: /etc/slurm/job_submit.lua
    owner: root
    group: root
    mode: "0644"

- name: Install the program that starts and removes remote workers
  b2ct.cloud.node_program:
    name: overflow
    dest: /usr/local/sbin/b2ct-overflow
  notify: Restart the overflow

- name: Write the clouds and their credentials
  b2ct.cloud.config_file:
    src: etc/b2ct/overflow.json.j2
    dest: /etc/b2ct/overflow.json
    owner: root
    group: root
    mode: "0600"
  diff: false
  no_log: "{{ batch_secure_logging }}"
  notify: Restart the overflow

- name: Write the unit for cloud bursting
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-overflow.service.j2
    dest: /etc/systemd/system/b2ct-overflow.service
    owner: root
    group: root
    mode: "0644"
  register: __batch_overflow_unit
  notify: Restart the overflow

- name: Start cloud bursting now and at boot
  b2ct.cloud.systemd_service:
    name: b2ct-overflow.service
    daemon_reload: "{{ __batch_overflow_unit is changed }}"
    enabled: true
    state: started
  when: not (ansible_check_mode and __batch_overflow_unit is changed)
