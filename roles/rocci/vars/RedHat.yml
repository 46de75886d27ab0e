---
__rocci_packages: [nftables, nginx, policycoreutils-python-utils]
__rocci_nginx_group: nginx
