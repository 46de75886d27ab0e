---
__tls_python: "{{ ansible_facts['python']['executable'] }}"
__tls_call: "{{ ['/usr/local/sbin/b2ct-tls'] + (['--check'] if ansible_check_mode else []) }}"
__tls_authority: "{{ tls_authority or inventory_hostname }}"
__tls_is_authority: "{{ __tls_authority == inventory_hostname }}"
__tls_publishes: "{{ tls_publish and __tls_is_authority }}"
__tls_tools_installed: "{{ __tls_tools.results | rejectattr('stat.exists') | length == 0 }}"
__tls_certificate_known: >-
  {{ __tls_made.stdout is defined and (__tls_made.stdout | from_json).certificate != '' }}
__tls_authority_certificates: "{{ tls_certificates | rejectattr('certificate', 'defined') }}"
__tls_admin_certificates: "{{ tls_certificates | selectattr('certificate', 'defined') }}"
__tls_key_file: /etc/b2ct/ca/key.pem
