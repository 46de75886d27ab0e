---
__opennebula_node_selinux_packages: [policycoreutils-python-utils]
__opennebula_node_nfs_packages: [nfs-utils]
__opennebula_node_apparmor_file: ""
# EL 8 sets libvirtd's timeout here, which overrides the unit and its drop-ins.
__opennebula_node_arguments_file: /etc/sysconfig/libvirtd
