---
# Every variable is described in meta/argument_specs.yml.
lvs_director: false
lvs_directors: []
lvs_instances: []
lvs_services: []
lvs_held_addresses: []
lvs_interval: 2
lvs_timeout: 2
lvs_retries: 1
lvs_advertise: 1
