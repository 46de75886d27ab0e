---
test_capabilities: [SYS_ADMIN, SYS_NICE, SYS_RESOURCE, IPC_LOCK]
test_options: [--volume=/var/lib/one, --device=/dev/net/tun, --shm-size=256m]
