hosts: alone
packages:
  __monitoring_packages.node: monitoring_enabled
  __monitoring_packages.server: monitoring_enabled and monitoring_server
  __monitoring_packages.alerts: monitoring_enabled and (monitoring_mail or monitoring_webhook)
  __monitoring_packages.nrpe: monitoring_enabled and monitoring_nrpe_hosts
feature:
  switch: monitoring_enabled
  traces:
    - /etc/b2ct/prometheus
    - /etc/nginx/conf.d/b2ct-status.conf
    - /etc/systemd/system/b2ct-metrics.timer
    - /etc/systemd/system/b2ct-status.timer
    - /etc/systemd/system/prometheus*
    - /usr/lib/systemd/system/prometheus*
    - /usr/lib/systemd/system/*nrpe.service
