hosts: alone
steps: {peers.yml: [vm_network_peers]}
