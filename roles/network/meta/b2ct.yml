# It looks only at the changes that other hosts make in the same run.
hosts: alone
reads: [ansible_connection, ansible_host]
packages: {__network_packages: true}
