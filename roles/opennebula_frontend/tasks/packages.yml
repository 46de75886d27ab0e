---
- name: Set up the repository
  ansible.builtin.include_role:
    name: b2ct.cloud.opennebula_repository
  vars:
    opennebula_repository_url: "{{ opennebula_frontend_repository }}"
    opennebula_repository_gpg_key: "{{ opennebula_frontend_gpg_key }}"
    opennebula_repository_gpg_fingerprint: "{{ opennebula_frontend_gpg_fingerprint }}"
  when: opennebula_frontend_repository | length > 0

- name: Require a repository that was set up by other means
  ansible.builtin.include_role:
    name: b2ct.cloud.opennebula_repository
    tasks_from: available.yml
  when: opennebula_frontend_repository | length == 0 and not ansible_check_mode

- name: Check whether OpenNebula was installed before
  b2ct.cloud.stat:
    path: /etc/one/oned.conf
  register: __opennebula_frontend_installed_before

# The HA pair skips the services while this marker exists. Otherwise a failover would start oned with the package's default database.
- name: Mark OpenNebula as not set up yet
  ansible.builtin.command:
    argv: [install, -D, --mode=0644, /dev/null, "{{ __opennebula_frontend_unconfigured }}"]
    creates: /etc/one/oned.conf
  when: opennebula_frontend_failover_address | length > 0

- name: Keep the service from starting until it is set up
  b2ct.cloud.copy:
    src: opennebula.service.d/b2ct-unconfigured.conf
    dest: /etc/systemd/system/opennebula.service.d/
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: opennebula_frontend_failover_address | length > 0 and not __opennebula_frontend_installed_before.stat.exists

# Debian starts a service when its package is installed: oned must not run before it is configured.
- name: Mask the services during their installation
  ansible.builtin.shell: touch {{ __opennebula_frontend_masked }} && systemctl mask --runtime {{ __opennebula_frontend_all_units }}
  when: not __opennebula_frontend_installed_before.stat.exists
  changed_when: false  # temporary: undone after the installation

# Each apt or dnf call takes seconds, so the packages for the guard and the reverse proxy are installed in the same call.
- name: Install OpenNebula's packages
  b2ct.cloud.package:
    name: "{{ __opennebula_frontend_packages + ['nftables', 'nginx', 'python3-cryptography'] }}"
    state: present
  # In check mode on a new node the repository is not configured yet.
  when: not ansible_check_mode or __opennebula_frontend_installed_before.stat.exists

# Also runs after a failed or killed installation that had already written oned.conf.
- name: Unmask the services  # noqa: command-instead-of-module - the module knows no runtime masks
  ansible.builtin.shell:
    cmd: systemctl unmask --runtime {{ __opennebula_frontend_all_units }} && rm {{ __opennebula_frontend_masked }}
    removes: "{{ __opennebula_frontend_masked }}"
  changed_when: false  # like the masking above

- name: Check whether OpenNebula is installed
  b2ct.cloud.stat:
    path: /etc/one/oned.conf
  register: __opennebula_frontend_installed
