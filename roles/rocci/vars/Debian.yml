---
__rocci_packages: [nftables, nginx]
__rocci_nginx_group: www-data
