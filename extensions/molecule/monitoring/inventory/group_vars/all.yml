---
# So that the units' own protection is real in the containers.
test_capabilities: [SYS_ADMIN]
# Minutes become seconds: a test waits for alerts.
monitoring_interval: 10
monitoring_hold: 5
# The build host's disk is not what is tested.
monitoring_disk_percent: 99
monitoring_memory_percent: 99
