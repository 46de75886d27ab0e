---
test_capabilities: [SYS_ADMIN, SYS_NICE, SYS_RESOURCE]
# NFS-Ganesha cannot export a folder of the container's own file system.
test_options: [--volume=/var/lib/one, --volume=/srv/batch, --device=/dev/net/tun, --network-alias=ce.scenario.example.org]
