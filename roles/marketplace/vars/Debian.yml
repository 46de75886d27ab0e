---
__marketplace_packages: [acl, curl]
__marketplace_nginx_user: www-data
