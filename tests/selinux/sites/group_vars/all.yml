---
# A site takes these from its vault.
vault_opennebula_db_password: correct-horse-battery
vault_oneadmin_password: not-a-real-password
