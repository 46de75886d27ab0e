---
__nfs_client_packages: [nfs-utils]
