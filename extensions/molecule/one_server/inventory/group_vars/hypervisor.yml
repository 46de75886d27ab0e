---
test_capabilities: [SYS_ADMIN, SYS_NICE, SYS_RESOURCE]
test_options: [--volume=/var/lib/one, --device=/dev/net/tun]
