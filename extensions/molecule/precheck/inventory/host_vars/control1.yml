---
# The packages come from the image's own sources, and the memory is that of the test host.
precheck_repositories: []
precheck_names: []
precheck_memory_mb: 512
# A site takes these from its vault.
vault_oneadmin_password: not-a-real-password
vault_opennebula_db_password: correct-horse-battery
