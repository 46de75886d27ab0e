---
__opennebula_repository_tools: [gnupg2, ca-certificates]
__opennebula_repository_key: /etc/pki/rpm-gpg/RPM-GPG-KEY-opennebula
__opennebula_repository_file: /etc/yum.repos.d/opennebula.repo
