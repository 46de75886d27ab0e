---
__cluster_packages: [corosync, pacemaker, pacemaker-cli, resource-agents]
__cluster_lock_packages: [dlm, lvm2-lockd]
# Names differ between the rebuilds and releases of EL.
__cluster_repositories: [highavailability, ha, resilientstorage, resilient-storage]
__cluster_foreign_units: [dlm.service, lvmlockd.service]
__cluster_sbd_packages: [sbd]
__cluster_sbd_file: /etc/sysconfig/sbd
__cluster_sctp_packages: >-
  {{ [ansible_facts.kernel, __cluster_newest_kernel.stdout] | select | unique | map("regex_replace", "^", "kernel-modules-extra-") | list }}
# ELRepo's package restarts drbd.service. lvm2's leaves lvmlockd alone.
__cluster_held_sources: [corosync, corosync-qdevice, pacemaker, sbd, "drbd*-utils"]
__cluster_held_lock_sources: [dlm]
