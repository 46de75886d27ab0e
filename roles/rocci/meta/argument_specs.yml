---
argument_specs:
  main:
    short_description: Isolated rOCCI-server 2.0 for OpenNebula
    description:
      - Sets up rOCCI-server, last released in 2017, for clients that support only OCCI.
      - >-
        It runs in its own minimal Debian 11 system with that release's Ruby and Rails, which C(b2ct image build SITE
        --rocci) builds on the workstation.
      - >-
        It listens only on a Unix socket; nginx serves it over TLS. It stores no OpenNebula credentials; each request
        carries its user's. nginx forwards only requests with valid credentials and an OCCI content type.
    examples: |
      # Run the role opennebula_frontend first.
      - name: Offer the OCCI API
        hosts: control
        become: true
        vars:
          rocci_names: [cloud.example.org]
          rocci_clients: [192.0.2.0/24]
          rocci_certificate: /etc/b2ct/tls/opennebula
          # The archive that `b2ct image build SITE --rocci` builds.
          rocci_system: /srv/images/rocci.tar.gz
          rocci_sha256: YOUR-ARCHIVE-SHA256
        roles:
          - b2ct.cloud.rocci
    options:
      rocci_enabled:
        type: bool
        description: >-
          Whether to set up rOCCI-server; by default, if O(rocci_names) is set. V(false) stops a service set up by an
          earlier run.
      rocci_system:
        type: str
        description: Path of its system archive on the Ansible controller. If empty, the node keeps its current system.
      rocci_sha256:
        type: str
        description: SHA256 of that file.
      rocci_names:
        type: list
        elements: str
        description: Host names of the service. Required; clients are directed to the first.
      rocci_address:
        type: str
        description: Address on which nginx listens; all addresses if empty.
      rocci_port:
        type: int
        description: TCP port on which nginx listens.
      rocci_clients:
        type: list
        elements: str
        description: Networks that may use the service. Required.
      rocci_certificate:
        type: str
        description: Directory with C(fullchain.pem) and C(key.pem). Required.
      rocci_client_authorities:
        type: str
        description: >-
          PEM file with the CAs for X.509 client certificates. If set, nginx requires a certificate from one of them, in
          addition to the credentials.
      rocci_endpoint:
        type: str
        description: >-
          XML-RPC endpoint of oned on the same host, with an IP address. The service cannot connect to any other port.
      rocci_keystone:
        type: str
        description: >-
          HTTPS URL of the Keystorm token service, if the site has one. Unauthenticated clients are directed there;
          otherwise they are asked for a user name and password.
      rocci_workers:
        type: int
        description: Number of worker processes.
      rocci_calls_per_second:
        type: int
        description: >-
          Requests per second that nginx allows from one address. Every request carries a password, so the limit slows
          down guessing. Excess requests are delayed for up to ten seconds.
