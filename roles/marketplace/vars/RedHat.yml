---
__marketplace_packages: [acl, policycoreutils-python-utils]
__marketplace_nginx_user: nginx
