hosts: alone
includes: [companion]
packages: {nftables: jail_hypervisor}
