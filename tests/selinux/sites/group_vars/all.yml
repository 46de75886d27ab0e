---
# A site takes these from its vault.
vault_opennebula_db_password: correct-horse-battery
vault_oneadmin_password: not-a-real-password
vault_ceph_key: AQCATStrAAAAABAAb25seS1mb3ItYS10ZXN0MQ==
vault_san_chap_password: of-the-array-12
