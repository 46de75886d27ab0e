---
- name: Load the distribution's variables
  ansible.builtin.import_tasks: distribution.yml

- name: Refuse changes that would harm a running site
  ansible.builtin.import_tasks: protect.yml

- name: Set SELinux's mode
  ansible.builtin.include_tasks: selinux.yml
  when: base_selinux | length > 0

- name: Configure access to the package repositories
  ansible.builtin.import_tasks: access.yml

- name: Correct the package repositories
  ansible.builtin.import_tasks: repositories.yml

- name: Protect the volumes that keep their data
  ansible.builtin.import_tasks: volumes.yml

- name: Set mount options
  ansible.builtin.include_tasks: mount_options.yml
  loop: "{{ base_mount_options | dict2items }}"
  loop_control:
    loop_var: __base_mount
    label: "{{ __base_mount.key }}"

- name: Install packages
  ansible.builtin.import_tasks: packages.yml

- name: Set the host name and /etc/hosts
  ansible.builtin.import_tasks: hostname.yml

- name: Synchronize the clock
  ansible.builtin.import_tasks: time.yml
  when: __base_complete

- name: Set up the admins' accounts
  ansible.builtin.import_tasks: admins.yml

- name: Harden ssh
  ansible.builtin.include_tasks: ssh.yml
  when: base_ssh_harden and __base_complete

# Runs after the ssh tasks, which have proven that a current admin can log in.
- name: Withdraw the access that is no longer granted
  ansible.builtin.import_tasks: withdraw.yml

- name: Disable the accounts that are named as former admins
  ansible.builtin.include_tasks: former_admins.yml
  when: base_former_admins | length > 0

- name: Set kernel parameters
  ansible.builtin.import_tasks: sysctl.yml

- name: Set up the firewall
  ansible.builtin.include_tasks: "{{ __base_firewall_kind }}.yml"
  when: base_firewall and __base_complete

- name: Isolate the node from the VM networks
  ansible.builtin.include_tasks: guests.yml
  when: base_firewall and __base_complete

- name: Install security updates automatically
  ansible.builtin.import_tasks: updates.yml
  when: __base_complete
