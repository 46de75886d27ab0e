---
__opennebula_repository_tools: [gpg, ca-certificates]
__opennebula_repository_key: /etc/apt/keyrings/opennebula.asc
__opennebula_repository_file: /etc/apt/sources.list.d/opennebula.sources
