hosts: others  # of other hosts it reads only names and ssh host keys
reads: [ansible_host, b2ct_fqdn]
