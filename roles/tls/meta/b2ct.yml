hosts: control  # the authority is one of them
reads: [groups]
packages: {__tls_packages: true}
backup:
  authority:
    what: the certificate authority
    group: control
    node: first
    files: echo /etc/b2ct/ca
    restore: first
    found: test -e /etc/b2ct/ca/key.pem
