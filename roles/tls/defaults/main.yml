---
# The certificate authority.
tls_authority: ""
tls_authority_address: ""
tls_authority_name: Site authority
tls_permitted: []
tls_publish: false
tls_publish_port: 4481
tls_key_type: ec
tls_days: 397
tls_renew_days: 30

# Certificates of this node.
tls_certificates: []

tls_secure_logging: true
