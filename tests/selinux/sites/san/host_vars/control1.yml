---
# It is the array, too.
base_firewall_extra_rules: [{name: iSCSI, ports: ["3260"]}]
