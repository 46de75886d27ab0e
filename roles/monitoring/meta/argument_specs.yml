---
argument_specs:
  main:
    short_description: Prometheus metrics, alerts, a status page and Nagios checks
    description:
      - >-
        Every host runs node_exporter, only on its service network address, and a timer that collects additional metrics
        (Squid, libvirt, OpenNebula, certificates, backups, failed units).
      - >-
        Hosts with O(monitoring_server) run Prometheus with alert rules, password-protected and only on loopback. They
        also generate a static status page, which nginx serves.
      - If O(monitoring_nrpe_hosts) lists Nagios servers, the host answers them through NRPE.
    examples: |
      - name: Export metrics for Prometheus
        hosts: all
        become: true
        vars:
          monitoring_address: "{{ ansible_facts['default_ipv4']['address'] }}"
        roles:
          - b2ct.cloud.monitoring
    options:
      monitoring_enabled:
        type: bool
        description: Whether to set up monitoring. V(false) stops services set up by an earlier run.
      monitoring_address:
        type: str
        description: The host's service network address, on which its exporter listens. Required.
      monitoring_node_port:
        type: int
        description: TCP port of node_exporter.
      monitoring_squid_port:
        type: int
        description: TCP port of this host's Squid; 0 if there is none.
      monitoring_libvirt:
        type: bool
        description: Whether to collect metrics of this host's VMs with read-only virsh calls.
      monitoring_opennebula:
        type: bool
        description: Whether to collect host, VM and datastore metrics from this host's oned.
      monitoring_opennebula_endpoint:
        type: str
        description: XML-RPC endpoint of oned.
      monitoring_opennebula_auth:
        type: path
        description: >-
          File with C(user:password) for oned. While the oned unit is not running, the host counts as standby.
      monitoring_certificates:
        type: path
        description: Directory whose certificates (C(*/cert.pem)) are monitored for expiry.
      monitoring_backups:
        type: list
        elements: dict
        description: Backups on this host whose age is monitored.
        options:
          name:
            type: str
            required: true
            description: Name in alerts.
          files:
            type: str
            required: true
            description: File pattern, such as C(/var/backups/b2ct/*.gz).
          hours:
            type: int
            default: 26
            description: Maximum age of the newest file in hours.
      monitoring_server:
        type: bool
        description: Whether this host runs Prometheus and serves the status page.
      monitoring_targets:
        type: list
        elements: dict
        description: Hosts that Prometheus scrapes.
        options:
          name:
            type: str
            required: true
            description: Host name.
          address:
            type: str
            required: true
            description: Host address.
          roles:
            type: list
            elements: str
            default: []
            description: The host's roles in the site, shown on the status page.
      monitoring_interval:
        type: int
        description: Scrape interval in seconds.
      monitoring_retention_days:
        type: int
        description: Days for which metrics are kept.
      monitoring_hold:
        type: int
        description: Seconds for which a problem must last before an alert fires.
      monitoring_disk_percent:
        type: int
        description: Alert threshold for file system and datastore usage, in percent.
      monitoring_memory_percent:
        type: int
        description: Alert threshold for memory usage, in percent.
      monitoring_squid_hit_percent:
        type: int
        description: An alert fires if a cache's hit rate over an hour is below this percentage.
      monitoring_certificate_days:
        type: int
        description: >-
          An alert fires this many days before a certificate expires. The C(tls) role renews certificates 30 days
          before.
      monitoring_clock_seconds:
        type: int
        description: Alert threshold for clock skew against the Prometheus host, in seconds.
      monitoring_page_title:
        type: str
        description: Title of the status page; the site's name.
      monitoring_page_port:
        type: int
        description: TCP port of the status page, on O(monitoring_address).
      monitoring_page_networks:
        type: list
        elements: str
        description: Networks that may read the status page, besides the host itself.
      monitoring_page_certificate:
        type: str
        description: >-
          Directory with C(fullchain.pem) and C(key.pem) for the status page. If empty, the page is served over plain
          HTTP.
      monitoring_page_folder:
        type: path
        description: Directory of the status page.
      monitoring_mail:
        type: dict
        description: >-
          Email settings for alerts, with C(to) (a list), C(sender) and C(server) (with its port). Optionally C(user),
          and C(tls), which requires STARTTLS (true by default; port 465 always uses TLS). If empty, no email is sent.
      monitoring_mail_password:
        type: str
        description: Password of the user in O(monitoring_mail).
        no_log: true
      monitoring_webhook:
        type: str
        description: URL to which Alertmanager posts alerts; empty for none.
        no_log: true
      monitoring_secure_logging:
        type: bool
        description: Whether to hide the output of tasks that handle secrets.
      monitoring_nrpe_hosts:
        type: list
        elements: str
        description: Addresses or networks of the Nagios servers. If empty, NRPE is not installed.
      monitoring_nrpe_port:
        type: int
        description: TCP port of NRPE, on O(monitoring_address).
      monitoring_nrpe_certificate:
        type: str
        description: >-
          Directory with C(fullchain.pem) and C(key.pem) for NRPE. Required with O(monitoring_nrpe_hosts), because NRPE
          is insecure without a certificate.
