---
# From EPEL. The names of its Prometheus packages have changed, so dnf finds them by their programs.
__monitoring_packages:
  node: [/usr/bin/node_exporter]
  server: [/usr/bin/prometheus, /usr/bin/promtool, nginx, policycoreutils-python-utils]
  alerts: [/usr/bin/alertmanager, /usr/bin/amtool]
  nrpe: [nrpe, nagios-plugins-load, nagios-plugins-disk, policycoreutils-python-utils]
__monitoring_node_program: /usr/bin/node_exporter
__monitoring_alerts_program: /usr/bin/alertmanager
__monitoring_nrpe_unit: nrpe
__monitoring_nrpe_user: nrpe
__monitoring_nrpe_pid: /run/nrpe/nrpe.pid
__monitoring_plugins: /usr/lib64/nagios/plugins
__monitoring_source: EPEL
