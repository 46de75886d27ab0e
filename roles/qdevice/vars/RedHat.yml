---
__qdevice_member_packages: [corosync-qdevice]
__qdevice_arbitrator_packages: [corosync-qnetd]
__qdevice_repositories: [highavailability, ha]
