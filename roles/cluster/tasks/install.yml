---
- name: Install Corosync and Pacemaker
  b2ct.cloud.package:
    name: "{{ __cluster_packages + (__cluster_lock_packages if cluster_locks else []) }}"
    state: present
  register: __cluster_installed

# The package scripts restart the daemons, which stops all resources and kills the VMs on GFS2. sbd is held too: it uses Pacemaker's libraries.
- name: Leave the updates of the cluster to b2ct update
  ansible.builtin.include_role:
    name: b2ct.cloud.package_hold
  vars:
    package_hold_name: cluster
    package_hold_sources: "{{ __cluster_held_sources + (__cluster_held_lock_sources if cluster_locks else []) }}"

- name: Let dlm recover while a fenced member stays dead
  ansible.builtin.import_tasks: fence_library.yml
  when: cluster_locks

- name: Let dlm use SCTP, which Enterprise Linux packages separately and blacklists
  when: __cluster_wants_sctp | bool and '.el' in ansible_facts.kernel
  block:
    - name: Find the newest kernel, which may not run yet
      ansible.builtin.shell: set -o pipefail; find /lib/modules -maxdepth 2 -name vmlinuz | sort -V | tail -n 1 | cut -d/ -f4
      register: __cluster_newest_kernel
      changed_when: false
      check_mode: false

    - name: Install the module of SCTP; if the repository no longer has it, update and restart the node first
      b2ct.cloud.package:
        name: "{{ __cluster_sctp_packages }}"
        state: present

    - name: Take SCTP off the blacklist
      b2ct.cloud.lineinfile:
        path: /etc/modprobe.d/sctp-blacklist.conf
        regexp: '^blacklist\s+sctp$'
        state: absent

- name: Let dlm use SCTP under SELinux
  b2ct.cloud.selinux:
    policies:
      b2ct_dlm: "{{ lookup('ansible.builtin.file', 'b2ct_dlm.cil') }}"
  when: __cluster_wants_sctp | bool

- name: Install the fence agents
  ansible.builtin.include_role:
    name: b2ct.cloud.fence
    tasks_from: agents
  vars:
    fence_nodes: "{{ cluster_fencing }}"

- name: Check whether Pacemaker is installed
  b2ct.cloud.stat:
    path: /usr/sbin/pacemakerd
  register: __cluster_program
  when: ansible_check_mode

# These units are enabled only when their package is installed.
- name: Disable the lock managers' units, which Pacemaker starts
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    enabled: false
    state: "{{ 'stopped' if __cluster_installed is changed else omit }}"
  loop: "{{ __cluster_foreign_units }}"
  when:
    - cluster_locks
    - not ansible_check_mode
