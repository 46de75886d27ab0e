---
# The module hides the password itself, so that its error messages can be shown.
- name: Set the password in oned and for oneadmin's own use
  b2ct.cloud.opennebula_login:
    password: "{{ opennebula_frontend_password }}"
  environment: "{{ __b2ct_debug_environment | default({}) }}"
  notify: Let the service that executes the hooks read the new password
