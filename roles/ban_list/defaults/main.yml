---
# Every variable is described in meta/argument_specs.yml.
ban_list_url: ""
ban_list_max_age_days: 7
ban_list_proxy: ""
ban_list_users: {}
ban_list_subjects: {}
