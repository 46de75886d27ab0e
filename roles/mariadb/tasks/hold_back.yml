---
# The HA pair skips MariaDB while this marker exists. It would fail on an empty volume, and take the resource group down on both nodes.
- name: Mark MariaDB as not set up yet
  ansible.builtin.command:
    argv: [install, -D, --mode=0644, /dev/null, "{{ __mariadb_unconfigured }}"]
    creates: "{{ __mariadb_program }}"

- name: Keep the service from starting until it is set up
  b2ct.cloud.copy:
    src: mariadb.service.d/b2ct-unconfigured.conf
    dest: /etc/systemd/system/{{ __mariadb_service }}.service.d/
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: not __mariadb_installed.stat.exists

# Debian starts a service when its package is installed, but in an HA pair only one server may run.
- name: Mask the service during its installation
  ansible.builtin.file:
    src: /dev/null
    dest: /run/systemd/system/{{ __mariadb_service }}.service
    state: link
  when: not __mariadb_installed.stat.exists
  changed_when: false  # a runtime mask, removed right after the installation
