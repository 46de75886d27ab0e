---
# Every variable is described in meta/argument_specs.yml.
rocci_enabled: null
rocci_system: ""
rocci_sha256: ""
rocci_names: []
rocci_address: ""
rocci_port: 11443
rocci_clients: []
rocci_certificate: ""
rocci_client_authorities: ""
rocci_endpoint: http://127.0.0.1:2633/RPC2
rocci_keystone: ""
rocci_workers: 2
rocci_calls_per_second: 20
