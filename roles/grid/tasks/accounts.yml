---
- name: Create the group of the grid accounts
  ansible.builtin.group:
    name: b2ct-grid
    gid: 70000

# A usual ID may be munge's on a worker, or a former user's in a backup. The module user has uid_min only since 2.18.
- name: Create the grid accounts
  ansible.builtin.command:
    cmd: useradd -K UID_MIN=70000 -K UID_MAX=79999 -g b2ct-grid -M -d /nonexistent -s /usr/sbin/nologin {{ item }}
  register: __grid_added
  changed_when: __grid_added.rc == 0
  failed_when: __grid_added.rc not in [0, 9]
  when: not ansible_check_mode
  loop: "{{ __grid_logins }}"
  notify: Restart Slurm for the grid accounts

- name: Create the directory of the jobs
  b2ct.cloud.file:
    path: "{{ __grid_jobs }}"
    state: directory
    owner: root
    group: b2ct-grid
    mode: "1731"

- name: Close the home directories to the grid accounts
  ansible.builtin.script:
    cmd: close-homes.sh {{ ansible_check_mode | ternary('check', 'write') }} {{ __grid_logins | map('quote') | join(' ') }}
  register: __grid_closed
  changed_when: __grid_closed.stdout | trim | length > 0
  check_mode: false
