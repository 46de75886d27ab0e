---
# A test makes network namespaces, in which it plays virtual machines; the gateway sets kernel parameters.
test_options: [--security-opt=unmask=/proc/sys]
test_capabilities: [SYS_ADMIN]
base_sysctl_harden: false
base_sysctl:
  net.ipv4.tcp_syncookies: 1
