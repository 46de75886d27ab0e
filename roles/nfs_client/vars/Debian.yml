---
__nfs_client_packages: [nfs-common]
