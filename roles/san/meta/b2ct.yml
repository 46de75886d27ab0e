hosts: together
includes: [dnf_repositories]
reads: [groups]
packages:
  __san_packages: true
  __san_multipath_packages: true  # the number of paths is known only on the node
  __san_iscsi_packages: san_transport == 'iscsi'
  __san_gfs2_packages: san_driver == 'gfs2'
backup:
  san:
    what: images and undeployed VMs on the SAN
    group: san
    when: {san_driver: gfs2}
    node: member
    # b2ct names them. An image's snapshots are in a folder beside it.
    files: for one; do test -e "$one" || continue; printf '%s\0' "$one"; test ! -e "$one.snap" || printf '%s\0' "$one.snap"; done
    user: oneadmin
    room: /var/lib/one/datastores
  volumes:
    what: the logical volumes of images and undeployed VMs
    group: san
    when: {san_driver: lvm}
    node: member
    # They are not files: the program volumes copies those that b2ct names.
    files: ""
