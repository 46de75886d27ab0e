hosts: alone
packages: {wireguard-tools: true}
