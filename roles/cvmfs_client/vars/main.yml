---
__cvmfs_client_packages: [cvmfs, cvmfs-config-default, autofs]
# Below EL 10 the vendor signs with its older key (packaging/rpm/cvmfs-release.spec of CVMFS). Its file is beside that of the newer one.
__cvmfs_client_older_key:
  replaced_by: FD80468D49B3B24C341741FC8CE0A76C497EA957
  below_el: 10
  file: RPM-GPG-KEY-CernVM
  fingerprint: 70B9890488208E315ED45208230D389D8AE45CE7
  dest: /etc/pki/rpm-gpg/RPM-GPG-KEY-CernVM-1024
# Also for the images of workers, where only plain Jinja reads it.
__cvmfs_client_signing_keys: >-
  {{ [{'url': cvmfs_client_key_url, 'fingerprint': cvmfs_client_key_fingerprint, 'dest': __cvmfs_client_key}]
     + ([dict(__cvmfs_client_older_key, url=cvmfs_client_key_url.rpartition('/')[0] ~ '/' ~ __cvmfs_client_older_key.file)]
        if ansible_facts['os_family'] == 'RedHat'
        and ansible_facts['distribution_major_version'] | int < __cvmfs_client_older_key.below_el
        and cvmfs_client_key_fingerprint == __cvmfs_client_older_key.replaced_by else []) }}
