---
argument_specs:
  main:
    short_description: Mount CernVM-FS (CVMFS) repositories
    description:
      - Installs the CernVM-FS client from the upstream repository, after checking the signing key's fingerprint.
      - Mounts repositories under C(/cvmfs) on demand, through the site's caches.
    examples: |
      - name: Mount CVMFS through Squid
        hosts: cvmfs
        become: true
        vars:
          cvmfs_client_repositories: [belle.cern.ch]
          cvmfs_client_proxies: ["http://192.0.2.31:3128"]
        roles:
          - b2ct.cloud.cvmfs_client
    options:
      cvmfs_client_repositories:
        type: list
        elements: str
        description: Fully qualified repository names.
      cvmfs_client_proxies:
        type: list
        elements: str
        description: >-
          Site caches to load-balance over, as C(http://address:port). If empty, the client connects to the servers
          directly.
      cvmfs_client_quota:
        type: int
        description: Size of the local cache in bytes.
      cvmfs_client_cache:
        type: path
        description: Directory of the local cache.
      cvmfs_client_domains:
        type: dict
        description: >-
          Settings by domain. C(servers) is a list of URLs with @fqrn@, and C(keys) a list of public keys in PEM format;
          the upstream keys are the default.
      cvmfs_client_package_direct:
        type: bool
        description: Whether dnf bypasses its proxy for O(cvmfs_client_package_repository).
      cvmfs_client_package_repository:
        type: str
        description: URL of the upstream packages, or of a mirror with the same layout (apt and yum).
      cvmfs_client_key_url:
        type: str
        description:
          - URL of the package signing key.
          - With the upstream key, EL 8 and 9 also get the older C(RPM-GPG-KEY-CernVM) from the same directory.
      cvmfs_client_key_fingerprint:
        type: str
        description: Expected fingerprint of the signing key; any other key is refused.
