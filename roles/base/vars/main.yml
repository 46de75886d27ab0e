---
__base_early_packages: []
__base_sysctl_hardening:
  fs.protected_fifos: 1
  fs.protected_hardlinks: 1
  fs.protected_regular: 2
  fs.protected_symlinks: 1
  kernel.dmesg_restrict: 1
  kernel.kptr_restrict: 1
  net.ipv4.conf.all.accept_redirects: 0
  net.ipv4.conf.all.accept_source_route: 0
  net.ipv4.conf.all.secure_redirects: 0
  net.ipv4.conf.all.send_redirects: 0
  net.ipv4.conf.default.accept_redirects: 0
  net.ipv4.icmp_echo_ignore_broadcasts: 1
  net.ipv4.tcp_syncookies: 1
  net.ipv6.conf.all.accept_redirects: 0
  net.ipv6.conf.all.accept_source_route: 0
__base_ssh_ports: "{{ (base_ssh_ports + [ansible_port | default(22) | int]) | unique | sort }}"
__base_rules: "{{ base_firewall_rules + base_firewall_extra_rules }}"
# The account that Ansible logs in as.
__base_login: "{{ ansible_user | default(lookup('ansible.builtin.config', 'DEFAULT_REMOTE_USER', on_missing='skip') or '', true) }}"
__base_lines_of_hosts: "{{ base_hosts + base_hosts_extra }}"
# Empty if the node gets no packages of OpenNebula, or gets them by other means.
__base_opennebula_repository: "{{ opennebula_frontend_repository | default('') or opennebula_node_repository | default('') }}"
# Check mode neither removes a broken repository (dnf would fail) nor sets the proxy (apt and dnf would fail).
__base_sources_pending: >-
  {{ ansible_check_mode and (__base_access.sources_changed | default(false) or
     ansible_facts['os_family'] == 'RedHat' and (__base_source_removed is changed or __base_sources_added is changed)) }}
# In check mode a missing package is not installed, so its files and units do not exist.
__base_complete: "{{ not (__base_sources_pending or (ansible_check_mode and __base_installed is changed)) }}"
# Start time of the update window of each turn (base_updates_turn). Windows are separated by a pause of one window's length.
__base_updates_starts: >-
  {%- set start = base_updates_start.split(':') | map('int') | list -%}
  {%- for turn in range([4, base_updates_turn + 1] | max) -%}
  {%- set minutes = start[0] * 60 + start[1] + turn * 2 * base_updates_window_minutes -%}
  {{ '%02d:%02d ' | format(minutes // 60 % 24, minutes % 60) }}
  {%- endfor -%}
__base_updates_windows: "{{ __base_updates_starts.split() }}"
__base_updates_begin: "{{ __base_updates_windows[__base_kept_turn | default(base_updates_turn) | int] }}"
__base_fstab: /etc/fstab
# Only the inventory of a site tells which services belong on a node.
__base_of_site: "{{ b2ct_site | default('') | length > 0 }}"
# The node's groups. Avoid Ansible's per-host list of them: any change to it would make b2ct run the whole role again.
__base_groups: "{{ groups | dict2items | selectattr('value', 'contains', inventory_hostname) | map(attribute='key') | list }}"
# An empty list may be only the default of another role in the play.
__base_pair_units: "{{ pair_heartbeat_units | default([]) or pair_pacemaker_units | default([]) }}"
__base_knows_pair_units: "{{ __base_pair_units | length > 0 or (__base_of_site and 'ha' in __base_groups) }}"
