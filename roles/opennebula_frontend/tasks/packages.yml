---
- name: Check whether OpenNebula was installed before
  ansible.builtin.stat:
    path: /etc/one/oned.conf
  register: __opennebula_frontend_installed

# Debian starts a service when its package is installed: oned must not run before it is configured.
- name: Mask the services during their installation
  ansible.builtin.file:
    src: /dev/null
    dest: /run/systemd/system/{{ item }}.service
    state: link
  loop: "{{ __opennebula_frontend_core + __opennebula_frontend_others }}"
  when: not __opennebula_frontend_installed.stat.exists
  # A runtime mask, removed right after the installation.
  changed_when: false

# Each run of apt or dnf takes seconds, so those of the guard and the proxy come with them.
- name: Install OpenNebula's packages
  b2ct.cloud.package:
    name: "{{ __opennebula_frontend_packages + ['nftables', 'nginx', 'python3-cryptography'] }}"
    state: present
  # In check mode on a new machine the repository is not configured yet.
  when: not ansible_check_mode or __opennebula_frontend_installed.stat.exists

# Also after an installation that has failed, or was killed, when oned.conf was there already.
- name: Unmask the services
  ansible.builtin.shell: |
    for unit in {{ (__opennebula_frontend_core + __opennebula_frontend_others) | join(' ') }}; do
      [ ! -L /run/systemd/system/$unit.service ] || set -- "$@" $unit.service
    done
    [ $# = 0 ] || systemctl unmask --runtime "$@"
  changed_when: false  # as the masks

- name: Check whether OpenNebula is installed
  ansible.builtin.stat:
    path: /etc/one/oned.conf
  register: __opennebula_frontend_installed
