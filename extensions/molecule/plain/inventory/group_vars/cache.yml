---
test_capabilities: [SYS_ADMIN]
