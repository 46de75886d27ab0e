---
test_capabilities: [SYS_NICE, IPC_LOCK, SYS_RESOURCE, NET_ADMIN, NET_RAW]
# Corosync and Pacemaker talk to each other through shared memory.
test_options: [--shm-size=256m]
test_commands:
  # A fence agent that succeeds, unless the file /run/bmc-down exists.
  - |
    cat >/usr/sbin/fence_test <<'END'
    #!/bin/sh
    case "$* $(cat)" in
    *metadata*) echo '<resource-agent name="fence_test"><parameters/><actions><action name="reboot"/></actions></resource-agent>' ;;
    *) test ! -e /run/bmc-down ;;
    esac
    END
    chmod 0755 /usr/sbin/fence_test
  # A container has no DRBD. Pacemaker's own dummy agents take the place of those for the volumes.
  - |
    cd /usr/lib
    mkdir -p ocf/resource.d/linbit ocf/resource.d/heartbeat
    dpkg-divert --no-rename /usr/lib/ocf/resource.d/linbit/drbd
    dpkg-divert --no-rename /usr/lib/ocf/resource.d/heartbeat/Filesystem
    ln -s ../pacemaker/Stateful ocf/resource.d/linbit/drbd
    ln -s ../pacemaker/Dummy ocf/resource.d/heartbeat/Filesystem
pair_pacemaker_timeout: 180
pair_pacemaker_units: [mariadb.service, opennebula.service, opennebula-flow.service]
