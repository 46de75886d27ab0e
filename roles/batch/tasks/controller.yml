---
- name: Start munge with the system
  b2ct.cloud.systemd_service:
    name: munge
    enabled: true
    state: started

- name: Find the partitions of current and former clouds
  b2ct.cloud.query:
    argv: [sed, -nE, 's/^PartitionName=(\S+) .*MaxNodes=1 .*/\1/p', /etc/slurm/slurm.conf]
  register: __batch_known_clouds
  # A new controller has no such file.
  failed_when: __batch_known_clouds.rc not in [0, 2]

- name: Configure Slurm
  b2ct.cloud.config_file:
    src: etc/slurm/slurm.conf.j2
    dest: /etc/slurm/slurm.conf
    owner: root
    group: root
    mode: "0644"
    # Slurm has no check of its own, but each of its commands refuses a setting that it does not know.
    validate: env SLURM_CONF=%s scontrol show hostnames {{ ansible_facts['hostname'] }}
  notify: &changed
    - Restart the controller
    - Send the configuration to the workers

- name: Limit jobs to the processors and memory that they asked for
  b2ct.cloud.config_file:
    src: etc/slurm/cgroup.conf.j2
    dest: /etc/slurm/cgroup.conf
    owner: root
    group: root
    mode: "0644"
  notify: *changed

- name: Create the folder of the controller's settings in systemd
  b2ct.cloud.file:
    path: /etc/systemd/system/slurmctld.service.d
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Let systemd restart a controller that has failed
  b2ct.cloud.config_file:
    src: etc/systemd/system/slurmctld.service.d/b2ct.conf.j2
    dest: /etc/systemd/system/slurmctld.service.d/b2ct.conf
    owner: root
    group: root
    mode: "0644"
  notify: Restart the controller

- name: Start the controller with the system
  b2ct.cloud.systemd_service:
    name: slurmctld
    daemon_reload: "{{ __batch_units is changed }}"
    enabled: true
    state: started

- name: Start the timer
  b2ct.cloud.systemd_service:
    name: b2ct-batch.timer
    enabled: true
    state: started
