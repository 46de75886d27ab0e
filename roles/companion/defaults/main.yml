---
# Every variable is described in meta/argument_specs.yml.
companion_name: ""
companion_title: ""
companion_settings: {}
companion_before_start: []
companion_secure_logging: true
