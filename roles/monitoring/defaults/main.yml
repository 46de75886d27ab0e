---
# Every variable is described in meta/argument_specs.yml.
monitoring_enabled: true
monitoring_address: ""

# Metrics of this node.
monitoring_node_port: 9100
monitoring_squid_port: 0
monitoring_libvirt: false
monitoring_opennebula: false
monitoring_opennebula_endpoint: http://127.0.0.1:2633/RPC2
monitoring_opennebula_auth: /var/lib/one/.one/one_auth
monitoring_certificates: /etc/b2ct/tls
monitoring_backups: []

# Prometheus.
monitoring_server: false
monitoring_targets: []
monitoring_interval: 30
monitoring_retention_days: 90

# Thresholds of alerts.
monitoring_hold: 300
monitoring_disk_percent: 90
monitoring_memory_percent: 95
monitoring_squid_hit_percent: 20
monitoring_certificate_days: 21
monitoring_clock_seconds: 2

# Who gets the alerts.
monitoring_mail: {}
monitoring_mail_password: ""
monitoring_webhook: ""
monitoring_secure_logging: true

# The status page.
monitoring_page_title: ""
monitoring_page_port: 8443
monitoring_page_networks: []
monitoring_page_certificate: ""
monitoring_page_folder: /srv/b2ct/www/status

# NRPE for Nagios.
monitoring_nrpe_hosts: []
monitoring_nrpe_port: 5666
monitoring_nrpe_certificate: ""
