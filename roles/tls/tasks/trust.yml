---
- name: Install the CA certificate
  b2ct.cloud.copy:
    content: "{{ (__tls_made.stdout | from_json).certificate }}"
    dest: "{{ item }}"
    owner: root
    group: root
    mode: "0644"
  loop:
    - /etc/b2ct/tls/ca.pem
    - "{{ __tls_anchor }}"
  when: __tls_certificate_known
  notify: Update the system's trust store

# Services that other roles start in this play may connect to each other over TLS.
- name: Update the trust store and reload systemd before any service starts
  ansible.builtin.meta: flush_handlers
