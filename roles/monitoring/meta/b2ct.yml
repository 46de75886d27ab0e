hosts: alone
packages:
  __monitoring_packages.node: monitoring_enabled
  __monitoring_packages.server: monitoring_enabled and monitoring_server
  __monitoring_packages.alerts: monitoring_enabled and (monitoring_mail or monitoring_webhook)
  __monitoring_packages.nrpe: monitoring_enabled and monitoring_nrpe_hosts
