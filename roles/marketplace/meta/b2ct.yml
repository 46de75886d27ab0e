hosts: alone
includes: [companion]
packages: {__marketplace_packages: true}
backup:
  marketplace:
    what: the appliances in the marketplace
    group: marketplace
    files: echo /var/lib/one/marketplace
    busy: true
    restore: last
    keep: test ! -e /var/lib/one/marketplace || find /var/lib/one/marketplace/ ! -type d -print0
    room: /var/lib/one/marketplace
