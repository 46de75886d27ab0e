---
argument_specs:
  main:
    short_description: OpenNebula package repository with a verified signing key
    description:
      - Fetches the repository's key over TLS, checks its fingerprint, and then trusts it for this repository only.
      - On EL it also enables EPEL and CRB, which OpenNebula's packages need.
    examples: |
      - name: Add OpenNebula's package repository
        hosts: control:hypervisor
        become: true
        vars:
          opennebula_repository_url: https://downloads.opennebula.io/repo/7.4/Debian/13
        roles:
          - b2ct.cloud.opennebula_repository
    options:
      opennebula_repository_url:
        type: str
        description: Repository URL for this distribution; HTTPS only.
      opennebula_repository_login:
        type: str
        description: Credentials as C(user:password), such as a subscription token. Only root can read them on the node.
      opennebula_repository_gpg_key:
        type: str
        description: URL of the repository's signing key; HTTPS only.
      opennebula_repository_gpg_fingerprint:
        type: str
        description: Expected fingerprint of the signing key.
      opennebula_repository_epel:
        type: bool
        description: Whether to enable EPEL and CRB on EL. Set it to V(false) when a local mirror provides their packages.
      opennebula_repository_check_line:
        type: bool
        description: >-
          Whether to refuse a site whose release line differs from the installed one, or whose upgrade is unfinished.
          C(b2ct deploy) disables this, because it checks all nodes itself.
