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

- name: Install OpenNebula's packages
  b2ct.cloud.package:
    name: "{{ __opennebula_frontend_packages }}"
    state: present
  # In check mode on a new machine the repository is not configured yet.
  when: not ansible_check_mode or __opennebula_frontend_installed.stat.exists

- name: Unmask the services
  ansible.builtin.file:
    path: /run/systemd/system/{{ item }}.service
    state: absent
  loop: "{{ __opennebula_frontend_core + __opennebula_frontend_others }}"
  when: not __opennebula_frontend_installed.stat.exists
  changed_when: false

- name: Reload systemd after the masks were removed
  ansible.builtin.systemd_service:
    daemon_reload: true
  when: not __opennebula_frontend_installed.stat.exists

- name: Check whether OpenNebula is installed
  ansible.builtin.stat:
    path: /etc/one/oned.conf
  register: __opennebula_frontend_installed
