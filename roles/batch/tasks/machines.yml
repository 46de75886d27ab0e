---
- name: Read the munge key
  ansible.builtin.slurp:
    path: /etc/munge/munge.key
  register: __batch_key
  no_log: "{{ batch_secure_logging }}"

- name: Create the folders of the settings
  b2ct.cloud.file:
    path: "{{ item.path }}"
    state: directory
    owner: root
    group: "{{ item.group }}"
    mode: "{{ item.mode }}"
  loop:
    - {path: /etc/b2ct, group: root, mode: "0755"}
    - {path: /etc/b2ct/batch, group: slurm, mode: "0750"}
  loop_control:
    label: "{{ item.path }}"

# This file contains the passwords of the workers' OpenNebula users.
- name: Write the worker pools
  b2ct.cloud.template:
    src: etc/b2ct/batch/pools.json.j2
    dest: /etc/b2ct/batch/pools.json
    owner: root
    group: slurm
    mode: "0640"
  no_log: "{{ batch_secure_logging }}"

- name: Read the caches' ports in the tunnel
  b2ct.cloud.deployed:
  register: __batch_deployed
  when: batch_clouds | length > 0

- name: Write the user data for new workers
  b2ct.cloud.template:
    src: worker.cloud-config.j2
    dest: /etc/b2ct/batch/{{ item.name }}.cloud-config
    owner: root
    group: slurm
    mode: "0640"
  loop: "{{ batch_pools + batch_clouds }}"
  loop_control:
    label: "{{ item.name }}"
  no_log: "{{ batch_secure_logging }}"

# These files contain the munge key.
- name: Find the user data of former workers and clouds
  ansible.builtin.find:
    paths: /etc/b2ct/batch
    patterns: "*.cloud-config"
    excludes: "{{ (batch_pools + batch_clouds) | map(attribute='name') | product(['.cloud-config']) | map('join') | list }}"
  register: __batch_former

- name: Remove that user data
  b2ct.cloud.file:
    path: "{{ item }}"
    state: absent
  loop: "{{ __batch_former.files | map(attribute='path') | list }}"

- name: Install the program that starts and removes worker VMs
  b2ct.cloud.node_program:
    name: batch
    dest: /usr/local/sbin/b2ct-batch

- name: Write its units
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-batch.service, b2ct-batch.timer]
  register: __batch_units
