hosts: together
includes: [known_hosts, opennebula_repository]
reads: [ansible_host, opennebula_objects_images, opennebula_repository_check_line]
steps:
  downloads.yml: [opennebula_frontend_image_sources, opennebula_objects_images]
  peers.yml: [opennebula_frontend_peers]
packages: {nftables: true, nginx: true, python3-cryptography: true}
backup:
  opennebula:
    what: OpenNebula's keys, settings, probes and hooks
    group: control
    node: each
    files: printf '%s\n' /var/lib/one/.one /var/lib/one/.ssh /etc/one && find -H /var/lib/one -maxdepth 1 -name remotes
    found: test -e /var/lib/one/.one/oneflow_auth
    # The packages may be newer than the backup.
    keep: find /var/lib/one/remotes/ -path '*/remotes/etc' -prune -o ! -type d -print0
  database:
    what: OpenNebula's database
    group: control
    when: {opennebula_frontend_db_backend: sqlite}
    files: sqlite.sh dump
    found: test -s /var/lib/one/one.db
    load: sqlite.sh load
    room: /var/lib/one/one.db
  images:
    what: images, and the folders of undeployed VMs
    group: control
    # b2ct names them. An image's snapshots are in a folder beside it.
    files: for one; do test -e "$one" || continue; printf '%s\0' "$one"; test ! -e "$one.snap" || printf '%s\0' "$one.snap"; done
    user: oneadmin
    # On shared storage, running machines may write to them.
    # A datastore may be a link. The links in it are not followed: a qcow2 disk has one to its own folder.
    keep: >-
      for one in /var/lib/one/datastores/*; do test ! -e "$one"
      || find -H "$one" -ignore_readdir_race -name lost+found -prune -o ! -type d -print0 || exit; done
    room: /var/lib/one/datastores
