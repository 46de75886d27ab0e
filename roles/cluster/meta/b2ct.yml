---
hosts: together
includes: [dnf_repositories, fence]
