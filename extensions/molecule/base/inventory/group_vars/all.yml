---
# Only parameters of the container's own network: the others are the host's.
test_options: [--security-opt=unmask=/proc/sys]
base_sysctl_harden: false
base_sysctl:
  net.ipv4.conf.all.accept_redirects: 0
  net.ipv4.conf.all.send_redirects: 0
  net.ipv4.tcp_syncookies: 1
base_firewall_extra_rules:
  - {name: everyone, ports: ["8080"]}
  - {name: some, protocol: udp, ports: ["4000-4002", "5000"], sources: [10.89.0.0/24, "2001:db8::/32"]}
