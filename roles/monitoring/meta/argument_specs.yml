---
argument_specs:
  main:
    short_description: Metrics, alerts, one status page, and checks for Nagios
    description:
      - Every machine runs node_exporter, on its address of the service network only, and a timer that collects
        further metrics (squid, libvirt, OpenNebula, certificates, backups, failed units).
      - Machines with O(monitoring_server) run Prometheus, on the loopback address only and with a password, with alert
        rules, and write a static status page that nginx serves.
      - When O(monitoring_nrpe_hosts) lists Nagios servers, the machine answers them through NRPE.
    options:
      monitoring_enabled:
        type: bool
        description: Whether to set up monitoring. V(false) stops the services of an earlier run.
      monitoring_address:
        type: str
        description: The machine's address on the service network, on which its exporter listens. Required.
      monitoring_node_port:
        type: int
        description: TCP port of node_exporter.
      monitoring_squid_port:
        type: int
        description: TCP port of this machine's squid; 0 where there is none.
      monitoring_libvirt:
        type: bool
        description: Whether to measure this machine's virtual machines with virsh, which only reads.
      monitoring_opennebula:
        type: bool
        description: Whether to collect metrics of hosts, virtual machines and datastores from this machine's oned.
      monitoring_opennebula_endpoint:
        type: str
        description: XML-RPC endpoint of oned.
      monitoring_opennebula_auth:
        type: path
        description: File with C(user:password) for oned. While oned's unit does not run, the machine counts as standby.
      monitoring_certificates:
        type: path
        description: Folder whose certificates (C(*/cert.pem)) are monitored for expiry.
      monitoring_backups:
        type: list
        elements: dict
        description: Backups of this machine whose age is monitored.
        options:
          name:
            type: str
            required: true
            description: Name in alerts.
          files:
            type: str
            required: true
            description: Pattern of the files, such as C(/var/backups/b2ct/*.gz).
          hours:
            type: int
            default: 26
            description: Maximum age of the newest file in hours.
      monitoring_server:
        type: bool
        description: Whether this machine runs Prometheus and serves the status page.
      monitoring_targets:
        type: list
        elements: dict
        description: Machines that Prometheus collects metrics from.
        options:
          name:
            type: str
            required: true
            description: Name of the machine.
          address:
            type: str
            required: true
            description: Address of the machine.
          roles:
            type: list
            elements: str
            default: []
            description: Roles of the machine in the site, shown on the status page.
      monitoring_interval:
        type: int
        description: Seconds between two measurements.
      monitoring_retention_days:
        type: int
        description: Days for which measurements are kept.
      monitoring_hold:
        type: int
        description: Seconds for which a problem must last before an alert is raised.
      monitoring_disk_percent:
        type: int
        description: Usage of a file system or datastore in percent above which an alert is raised.
      monitoring_memory_percent:
        type: int
        description: Memory usage in percent above which an alert is raised.
      monitoring_squid_hit_percent:
        type: int
        description: Hit rate of a cache in percent, over an hour, below which an alert is raised.
      monitoring_certificate_days:
        type: int
        description: Days before a certificate's expiry from which an alert is raised; the role C(tls) renews certificates 30 days before.
      monitoring_clock_seconds:
        type: int
        description: Difference in seconds to the clock of the machine with Prometheus above which an alert is raised.
      monitoring_page_title:
        type: str
        description: Title of the status page; the site's name.
      monitoring_page_port:
        type: int
        description: TCP port of the status page, on O(monitoring_address).
      monitoring_page_networks:
        type: list
        elements: str
        description: Networks that may read the status page, besides the machine itself.
      monitoring_page_certificate:
        type: str
        description: Folder with C(fullchain.pem) and C(key.pem) for the status page. When empty, the page is served over plain HTTP.
      monitoring_page_folder:
        type: path
        description: Folder of the status page.
      monitoring_mail:
        type: dict
        description: >-
          Sends the alerts by mail, with the keys C(to) (a list), C(sender), C(server) (with its port), and optionally C(user) and
          C(tls) (whether STARTTLS is required; true by default; port 465 always has TLS). When empty, no mail is sent.
      monitoring_mail_password:
        type: str
        description: Password of the user of O(monitoring_mail).
        no_log: true
      monitoring_webhook:
        type: str
        description: Address to which Alertmanager posts the alerts. When empty, it posts none.
        no_log: true
      monitoring_secure_logging:
        type: bool
        description: Whether to hide the output of tasks that handle secrets.
      monitoring_nrpe_hosts:
        type: list
        elements: str
        description: Addresses or networks of the Nagios servers. When empty, NRPE is not installed.
      monitoring_nrpe_port:
        type: int
        description: TCP port of NRPE, on O(monitoring_address).
      monitoring_nrpe_certificate:
        type: str
        description: >-
          Folder with C(fullchain.pem) and C(key.pem) for NRPE. Required with O(monitoring_nrpe_hosts), because
          NRPE without a certificate is not protected.
