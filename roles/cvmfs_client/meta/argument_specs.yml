---
argument_specs:
  main:
    short_description: Mounts CernVM-FS repositories
    description:
      - Installs the CernVM-FS client from its vendor's repository, after checking the fingerprint of the repository's key.
      - Mounts repositories under C(/cvmfs) on demand, and fetches them through the site's caches.
    options:
      cvmfs_client_repositories:
        type: list
        elements: str
        description: Full names of the repositories.
      cvmfs_client_proxies:
        type: list
        elements: str
        description: Site caches as C(http://address:port), between which the client balances. When empty, it connects to the servers directly.
      cvmfs_client_quota:
        type: int
        description: Size of the client's own cache in bytes.
      cvmfs_client_cache:
        type: path
        description: Folder of the client's own cache.
      cvmfs_client_domains:
        type: dict
        description: >-
          Settings of single domains, by domain. C(servers) is a list of URLs with @fqrn@, C(keys) a list of public keys in
          PEM format; without keys the vendor's are used.
      cvmfs_client_package_direct:
        type: bool
        description: Whether dnf reaches O(cvmfs_client_package_repository) without its proxy.
      cvmfs_client_package_repository:
        type: str
        description: URL of the vendor's packages, or of a mirror with the same folders (apt and yum).
      cvmfs_client_key_url:
        type: str
        description:
          - URL of the key that signs the packages.
          - If that is the vendor's, EL 8 and 9 also get its older key, C(RPM-GPG-KEY-CernVM) in the same folder.
      cvmfs_client_key_fingerprint:
        type: str
        description: Expected fingerprint of the signing key; any other key is refused.
