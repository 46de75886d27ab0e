---
- name: Update the system's trust store
  ansible.builtin.command:
    argv: "{{ __tls_update_trust }}"
  # Runs only after the CA's certificate changed.
  changed_when: true

- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true

- name: Reload the services that use a new certificate
  ansible.builtin.command:
    argv: [/usr/local/sbin/b2ct-tls, reload, "{{ item }}"]
  loop: "{{ tls_certificates | map(attribute='name') }}"
  register: __tls_reloaded
  when: not ansible_check_mode
  changed_when: (__tls_reloaded.stdout | from_json).changed
