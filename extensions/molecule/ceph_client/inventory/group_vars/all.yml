---
# A throw-away key of this scenario.
vault_ceph_key: AQCATStrAAAAABAAb25seS1mb3ItYS10ZXN0MQ==
