---
opennebula_repository_url: ""
opennebula_repository_login: ""
opennebula_repository_gpg_key: https://downloads.opennebula.io/repo/repo2.key
opennebula_repository_gpg_fingerprint: 0B2D385C7C9304B11A0367B905A05927906DC27C
opennebula_repository_epel: true
opennebula_repository_check_line: true
