---
# FireEdge's unit gives it a capability. So only root with SYS_PTRACE, as on a server, sees which of
# its processes has a socket.
test_capabilities: [SYS_ADMIN, SYS_PTRACE]
# The volume /var/lib/one is empty and belongs to root, as after an installation.
test_options: [--volume=/var/lib/one]
