---
__cluster_packages: [corosync, pacemaker, pacemaker-cli-utils, resource-agents]
__cluster_lock_packages: [dlm-controld, lvm2-lockd]
__cluster_repositories: []
# The packages start these units, but only Pacemaker may do that.
__cluster_foreign_units: [dlm.service, lvmlockd.service]
__cluster_sbd_packages: [sbd]
__cluster_sbd_file: /etc/default/sbd
__cluster_held_sources: [corosync, corosync-qdevice, pacemaker, sbd]
__cluster_held_lock_sources: [dlm, lvm2]
