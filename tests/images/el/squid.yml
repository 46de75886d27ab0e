---
squid:
  from: [squid, squid-common]
  drop: [/usr/lib/systemd, /etc/apparmor.d, /etc/resolvconf, /etc/ufw, /etc/squid/conf.d]
  users: {squid: {uid: 23, gid: 23, home: /var/spool/squid}}
  files:
    /etc/squid/squid.conf:
      mode: "0640"
      content: |
        acl localnet src 10.0.0.0/8
        http_access allow localnet
        http_access deny all
        http_port 3128
        cache_effective_user squid
        coredump_dir /var/spool/squid
    /etc/sysconfig/squid: |
      SQUID_OPTS=""
      SQUID_CONF="/etc/squid/squid.conf"
    /usr/libexec/squid/cache_swap.sh:
      mode: "0755"
      content: |
        #!/bin/bash
        # Make the folders of the cache where there are none.
        . /etc/sysconfig/squid
        for folder in $(sed -n 's/^cache_dir [a-z]* \([^ ]*\).*/\1/p' "$SQUID_CONF"); do
          [ -d "$folder/00" ] || squid --foreground -z -f "$SQUID_CONF" >> /var/log/squid/squid.out 2>&1
        done
    /usr/lib/systemd/system/squid.service: |
      [Unit]
      Description=Squid caching proxy
      After=network.target nss-lookup.target
      [Service]
      Type=notify
      LimitNOFILE=16384
      PIDFile=/run/squid.pid
      EnvironmentFile=/etc/sysconfig/squid
      ExecStartPre=/usr/libexec/squid/cache_swap.sh
      ExecStart=/usr/sbin/squid --foreground $SQUID_OPTS -f ${SQUID_CONF}
      ExecReload=/usr/bin/kill -HUP $MAINPID
      KillMode=mixed
      NotifyAccess=all
      [Install]
      WantedBy=multi-user.target
  # With SELinux, squid's root cannot write into the folders of others.
  post: install -d -o squid -g squid -m 0750 /var/spool/squid; install -d -o squid -g root -m 0770 /var/log/squid
logrotate:
  from: [logrotate]
