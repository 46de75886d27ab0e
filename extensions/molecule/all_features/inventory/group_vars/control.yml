---
test_capabilities: [SYS_ADMIN]
test_options: [--volume=/var/lib/one, --device=/dev/net/tun, --network-alias=ce.scenario.example.org]
