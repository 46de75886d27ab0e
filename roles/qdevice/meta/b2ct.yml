hosts: together
includes: [dnf_repositories]
# No packages for system images: Debian's corosync-qnetd creates its CA key when it is installed.
