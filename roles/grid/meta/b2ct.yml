hosts: alone
# Not ARC: its package would leave the key of a test CA in the system image.
packages: {acl: true, curl: true, iproute2: true, nginx: true, python3-jwt: true}
