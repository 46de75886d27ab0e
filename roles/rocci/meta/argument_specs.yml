---
argument_specs:
  main:
    short_description: The isolated rOCCI-server 2.0 for OpenNebula
    description:
      - Sets up rOCCI-server, whose last release is from 2017, for clients that support only OCCI. Off by default.
      - It runs in a small system of its own with the Ruby and Rails of Debian 11, which C(b2ct image build SITE --rocci) makes on the workstation.
      - It listens on a Unix socket only; nginx serves it over TLS. It stores no credentials of OpenNebula; each request
        carries those of its user.
    options:
      rocci_enabled:
        type: bool
        description: Whether to set up rOCCI-server. V(false) stops the service of an earlier run.
      rocci_system:
        type: str
        description: The archive with its system, a file on the machine that runs Ansible. If empty, the node keeps the system that it has.
      rocci_sha256:
        type: str
        description: SHA256 of that file.
      rocci_names:
        type: list
        elements: str
        description: Host names of the service. Required; clients are sent to the first one.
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
        description: Folder with C(fullchain.pem) and C(key.pem). Required.
      rocci_client_authorities:
        type: str
        description: >-
          File with the authorities (PEM) of X.509 client certificates. When set, nginx requires a certificate of one of them,
          besides the login.
      rocci_endpoint:
        type: str
        description: XML-RPC endpoint of oned on the same machine, with an IP address. The service can connect to no other port.
      rocci_keystone:
        type: str
        description: >-
          URL (https) of the token service Keystorm, if the site has one. Clients without a login are then sent there,
          else they are asked for name and password.
      rocci_workers:
        type: int
        description: Number of worker processes.
      rocci_calls_per_second:
        type: int
        description: >-
          Requests per second that nginx allows from one address. The limit slows down guessing of passwords, which every
          request carries. Further requests wait for up to ten seconds.
