---
- name: Install squid
  b2ct.cloud.package:
    name: "{{ __squid_chosen.packages }}"
    state: present
  register: __squid_packages

- name: Check whether squid has used the cache's folder before
  b2ct.cloud.stat:
    path: "{{ __squid_chosen.cache }}/00"
  register: __squid_used

# Debian's package starts squid with its default settings. It has no clients yet, but a normal stop would wait 30 seconds for them.
- name: Stop the squid that a new installation has started  # noqa: no-handler - it must end before its settings change
  ansible.builtin.command:
    argv: ["{{ __squid_chosen.program }}", -k, interrupt]
  changed_when: false  # it is started below
  failed_when: false  # squid may not be running
  when: __squid_packages is changed and not __squid_used.stat.exists

- name: Check whether squid is installed
  b2ct.cloud.stat:
    path: "{{ __squid_chosen.program }}"
  register: __squid_program
  when: ansible_check_mode

- name: Create the cache's folder
  b2ct.cloud.file:
    path: "{{ __squid_chosen.cache }}"
    state: directory
    owner: "{{ __squid_chosen.user }}"
    group: "{{ __squid_chosen.group }}"
    mode: "0750"
  when: __squid_installed

- name: Set the service's limits, and restart it when it fails
  ansible.builtin.import_tasks: unit.yml

# squid creates the folders of its cache only when it starts. Later a reload is enough, which keeps connections.
- name: Configure squid
  b2ct.cloud.config_file:
    src: etc/squid/squid.conf.j2
    dest: "{{ __squid_chosen.configuration }}"
    owner: root
    group: "{{ __squid_chosen.group if __squid_installed else 'root' }}"
    mode: "0640"
    validate: "{{ __squid_chosen.program ~ ' -k parse -f %s' if __squid_installed else omit }}"
  notify: "{{ 'Reload squid' if __squid_used.stat.exists else 'Restart squid' }}"

- name: Configure frontier-squid to use this configuration
  b2ct.cloud.template:
    src: etc/squid/customize.sh.j2
    dest: "{{ __squid_chosen.customize }}"
    owner: root
    group: root
    mode: "0755"
  when: __squid_chosen.customize is defined
  notify: Reload squid

- name: Rotate the logs
  b2ct.cloud.template:
    src: etc/logrotate.d/squid.j2
    dest: "{{ __squid_chosen.logrotate }}"
    owner: root
    group: root
    mode: "0644"
  when: __squid_chosen.logrotate is defined
