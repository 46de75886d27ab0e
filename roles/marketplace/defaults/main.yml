---
# Every variable is described in meta/argument_specs.yml.
marketplace_url: ""
marketplace_size_mib: 51200
marketplace_keep_free_mib: 5120
