---
# Every variable is described in meta/argument_specs.yml.
cvmfs_client_repositories: [belle.cern.ch, belle.kek.jp, grid.cern.ch, dirac.egi.eu, cernvm-prod.cern.ch]
cvmfs_client_proxies: []
cvmfs_client_quota: 21474836480
cvmfs_client_cache: /var/lib/cvmfs
cvmfs_client_domains: {}
cvmfs_client_package_direct: false
cvmfs_client_package_repository: https://cvmrepo.s3.cern.ch/cvmrepo
cvmfs_client_key_url: https://cvmrepo.s3.cern.ch/cvmrepo/yum/RPM-GPG-KEY-CernVM-2048
cvmfs_client_key_fingerprint: FD80468D49B3B24C341741FC8CE0A76C497EA957
