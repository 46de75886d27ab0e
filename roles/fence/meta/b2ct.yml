hosts: alone
includes: [dnf_repositories]
