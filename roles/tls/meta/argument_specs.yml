---
argument_specs:
  main:
    short_description: Site CA and TLS certificates for services
    description:
      - >-
        Creates the site CA on one host. Its key (C(/etc/b2ct/ca/key.pem)) is readable only by root, and never leaves
        that host.
      - Makes every host trust the CA, through C(/etc/b2ct/tls/ca.pem) and the system trust store.
      - >-
        Writes each certificate in O(tls_certificates) to C(/etc/b2ct/tls/<name>/) as C(key.pem), C(cert.pem) (the
        certificate alone), C(chain.pem) (its issuers) and C(fullchain.pem) (both, for servers). The key is generated on
        the host that uses it.
      - >-
        A daily timer (C(b2ct-tls-renew.timer)) renews certificates before they expire, and reloads the units that use
        them. Other hosts fetch their renewed certificates, which are public, from the CA host on O(tls_publish_port).
    examples: |
      - name: Create a CA and a server certificate
        hosts: control
        become: true
        vars:
          tls_permitted: [example.org]
          tls_certificates:
            - {name: opennebula, hosts: [cloud.example.org], reload: [nginx.service]}
        roles:
          - b2ct.cloud.tls
    options:
      tls_authority:
        type: str
        description: Inventory name of the CA host; empty for this host.
      tls_authority_address:
        type: str
        description: Address at which other hosts reach the CA; required if O(tls_authority) is another host.
      tls_authority_name:
        type: str
        description: Common name of the CA certificate. Changing it has no effect once the certificate exists.
      tls_permitted:
        type: list
        elements: str
        description:
          - >-
            Name constraints, the domains (with subdomains), addresses and networks for which the CA may issue
            certificates. Clients reject its certificates for any other name. Empty for no constraints.
          - >-
            When the list changes, the CA certificate is reissued with the same key. An unconstrained CA gets
            constraints only after you delete C(/etc/b2ct/ca/ca.pem).
      tls_publish:
        type: bool
        description:
          - >-
            Whether other hosts can fetch renewed certificates from the CA. Enable it if hosts other than
            O(tls_authority) have certificates.
      tls_publish_port:
        type: int
        description: TCP port for fetching renewed certificates.
      tls_key_type:
        type: str
        choices: [ec, rsa]
        description: Type of new keys, P-256 or 3072-bit RSA.
      tls_days:
        type: int
        description: Validity of service certificates in days.
      tls_renew_days:
        type: int
        description: Days before expiry at which a certificate is renewed.
      tls_certificates:
        type: list
        elements: dict
        description: This host's certificates. Certificates from other calls of this role are left alone.
        options:
          name:
            type: str
            required: true
            description: Name of the certificate's directory under C(/etc/b2ct/tls).
          hosts:
            type: list
            elements: str
            required: true
            description: DNS names and addresses of the certificate.
          owner:
            type: str
            default: root
            description: Owner of the certificate's files.
          group:
            type: str
            default: root
            description: >-
              Group of the certificate's files, created if missing. Unless it is root, the group can read the key.
          reload:
            type: list
            elements: str
            default: []
            description: Units to reload (or restart, if they cannot reload) after a renewal.
          certificate:
            type: str
            description: Your own certificate, as PEM text. Without it, the site CA issues one.
          key:
            type: str
            description: Private key of your own certificate, as PEM text without a passphrase; from the vault.
          chain:
            type: str
            default: ""
            description: Intermediate certificates between your own certificate and its root, as PEM text.
      tls_secure_logging:
        type: bool
        description: Whether to hide keys in Ansible's output.
