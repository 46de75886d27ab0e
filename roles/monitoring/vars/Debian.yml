---
__monitoring_packages:
  node: [prometheus-node-exporter]
  server: [prometheus, nginx]
  alerts: [prometheus-alertmanager]
  nrpe: [nagios-nrpe-server, monitoring-plugins-basic]
__monitoring_node_program: /usr/bin/prometheus-node-exporter
__monitoring_alerts_program: /usr/bin/prometheus-alertmanager
__monitoring_nrpe_unit: nagios-nrpe-server
__monitoring_nrpe_user: nagios
__monitoring_nrpe_pid: /run/nagios/nrpe.pid
__monitoring_plugins: /usr/lib/nagios/plugins
__monitoring_source: the distribution
