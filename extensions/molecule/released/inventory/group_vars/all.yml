---
# A site takes these from its vault.
vault_opennebula_db_password: correct-horse-battery
mariadb_password: correct-horse-battery
base_hosts_extra:
  - {address: 10.89.0.5, names: [packages.scenario.example.org]}
  - {address: 10.89.0.11, names: [cloud.scenario.example.org]}
# Only parameters of the container's own network: the others are the host's.
base_sysctl_harden: false
base_sysctl:
  net.ipv4.conf.all.accept_redirects: 0
  net.ipv4.conf.all.send_redirects: 0
  net.ipv4.tcp_syncookies: 1
# Containers take packages from where their image does, and see the host's CPU.
precheck_repositories: []
precheck_names: []
precheck_virtualization: false
test_options: [--security-opt=unmask=/proc/sys]
# b2ct-metrics needs the first to read oneadmin's login. Without the second, Debian 13's protected units do not start.
test_capabilities: [DAC_READ_SEARCH, SYS_ADMIN]
