---
__jail_drivers: [fw, bridge, 802.1Q, vxlan]
__jail_folders: "{{ ['/var/lib/one/remotes/vnm/', '/var/tmp/one/vnm/'] | product(__jail_drivers) | map('join') | list }}"
