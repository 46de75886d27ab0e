---
test_capabilities: [SYS_ADMIN]
# The volume /var/lib/one is empty and belongs to root, as after an installation.
test_options: [--volume=/var/lib/one]
