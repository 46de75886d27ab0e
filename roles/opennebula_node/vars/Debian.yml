---
# UEFI and TPMs for VMs. QEMU and libvirt only recommend them.
__opennebula_node_vm_packages: [ovmf, swtpm-tools]
__opennebula_node_daemon_files: [/etc/libvirt/libvirtd.conf]
__opennebula_node_selinux_packages: []
__opennebula_node_nfs_packages: [nfs-common]
# After a restart, a cron job of OpenNebula activates the node's volumes. lvm2 only recommends the tools for thin ones.
__opennebula_node_lvm_packages: [cron, thin-provisioning-tools]
# abstractions/libvirt-qemu includes this file in Debian 12 (libvirt 9.0) and 13 (11.3); only 13 also reads libvirt-qemu.d.
__opennebula_node_apparmor_file: /etc/apparmor.d/local/abstractions/libvirt-qemu
__opennebula_node_arguments_file: ""
# The tools with which OpenNebula's network drivers apply security groups.
__opennebula_node_filter: [ipset, iptables]
__opennebula_node_cron_unit: cron.service
