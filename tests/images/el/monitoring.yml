---
# As EPEL has them: found by their programs; whose unit it is, the role does not ask.
golang-github-prometheus-node-exporter:
  from: [prometheus-node-exporter]
  move: {/usr/bin/prometheus-node-exporter: /usr/bin/node_exporter}
  drop: [/usr/lib/systemd, /usr/share/prometheus-node-exporter-collectors]
golang-github-prometheus:
  from: [prometheus]
  drop: [/usr/lib/systemd, /etc/prometheus]
golang-github-prometheus-alertmanager:
  from: [prometheus-alertmanager]
  move: {/usr/bin/prometheus-alertmanager: /usr/bin/alertmanager}
  drop: [/usr/lib/systemd, /etc/prometheus]
nrpe:
  from: [nagios-nrpe-server]
  drop: [/usr/lib/systemd, /usr/lib/tmpfiles.d, /etc/nagios]
  users: {nrpe: {home: /run/nrpe}}
  files:
    /usr/lib/systemd/system/nrpe.service: |
      [Unit]
      Description=Nagios Remote Plugin Executor
      After=network.target
      [Service]
      Type=simple
      ExecStart=/usr/sbin/nrpe -c /etc/nagios/nrpe.cfg -f
      [Install]
      WantedBy=multi-user.target
    /etc/nagios/nrpe.cfg: |
      allowed_hosts=127.0.0.1,::1
nagios-plugins-load:
  from: [monitoring-plugins-basic]
  move: {/usr/lib/nagios/plugins: /usr/lib64/nagios/plugins}
nagios-plugins-disk:
  requires: [nagios-plugins-load]
  version: "2.3.3"
