---
- name: Check whether OpenNebula was installed before
  ansible.builtin.stat:
    path: /etc/one/oned.conf
  register: __opennebula_frontend_installed

# Debian starts a service when its package is installed: oned must not run before it is configured.
- name: Mask the services during their installation
  ansible.builtin.shell: touch {{ __opennebula_frontend_masked }} && systemctl mask --runtime {{ __opennebula_frontend_all_units }}
  when: not __opennebula_frontend_installed.stat.exists
  changed_when: false  # until the installation has ended

# Each run of apt or dnf takes seconds, so those of the guard and the proxy come with them.
- name: Install OpenNebula's packages
  b2ct.cloud.package:
    name: "{{ __opennebula_frontend_packages + ['nftables', 'nginx', 'python3-cryptography'] }}"
    state: present
  # In check mode on a new machine the repository is not configured yet.
  when: not ansible_check_mode or __opennebula_frontend_installed.stat.exists

# Also after an installation that has failed, or was killed, when oned.conf was there already.
- name: Unmask the services  # noqa: command-instead-of-module - the module knows no runtime masks
  ansible.builtin.shell:
    cmd: systemctl unmask --runtime {{ __opennebula_frontend_all_units }} && rm {{ __opennebula_frontend_masked }}
    removes: "{{ __opennebula_frontend_masked }}"
  changed_when: false  # as the masks

- name: Check whether OpenNebula is installed
  ansible.builtin.stat:
    path: /etc/one/oned.conf
  register: __opennebula_frontend_installed
