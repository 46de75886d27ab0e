---
# UEFI and TPMs for VMs, and libvirtd, which libvirt-daemon-kvm only recommends.
__opennebula_node_vm_packages: [edk2-ovmf, libvirt-daemon, swtpm-tools]
# An upgrade of OpenNebula's package may switch to virtqemud until the next deployment.
__opennebula_node_daemon_files: [/etc/libvirt/libvirtd.conf, /etc/libvirt/virtqemud.conf]
__opennebula_node_selinux_packages: [policycoreutils-python-utils]
__opennebula_node_nfs_packages: [nfs-utils]
# After a restart, a cron job of OpenNebula activates the node's volumes.
__opennebula_node_lvm_packages: [cronie]
__opennebula_node_apparmor_file: ""
# EL 8 sets libvirtd's timeout here, which overrides the unit and its drop-ins.
__opennebula_node_arguments_file: /etc/sysconfig/libvirtd
# The tools with which OpenNebula's network drivers apply security groups.
__opennebula_node_filter: >-
  {{ __opennebula_node_filter_packages['RedHat ' ~ ansible_facts['distribution_major_version']] + __opennebula_node_kernel_packages }}
__opennebula_node_filter_packages:
  RedHat 8: [ipset, iptables]
  RedHat 9: [ipset, iptables-nft]
  RedHat 10: [ipset, iptables-nft]
# EL 10 has br_netfilter, ip_set and the matches of iptables in this package. It must be that of the running kernel.
__opennebula_node_kernel_packages: >-
  {{ [['kernel-modules-extra', ansible_facts.kernel] | join("-")] if ".el10" in ansible_facts.kernel else [] }}
__opennebula_node_cron_unit: crond.service
