---
# The services that read the keys may be installed later, with their accounts.
- name: Create the groups that may read the keys
  ansible.builtin.group:
    name: "{{ item }}"
    system: true
    state: present
  loop: "{{ tls_certificates | map(attribute='group', default='root') | unique | reject('equalto', 'root') }}"

- name: Create the certificates' folders
  b2ct.cloud.file:
    path: /etc/b2ct/tls/{{ item.name }}
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: "{{ tls_certificates }}"
  loop_control:
    label: "{{ item.name }}"
  no_log: "{{ tls_secure_logging }}"

- name: Write the settings of each certificate
  b2ct.cloud.copy:
    content: "{{ __tls_service | to_nice_json(indent=2) }}\n"
    dest: /etc/b2ct/tls/{{ item.name }}/service.json
    owner: root
    group: root
    mode: "0644"
  vars:
    # One expression: before ansible-core 2.19, a number in a template of its own becomes a string.
    __tls_service: >-
      {{ {
        'host': inventory_hostname,
        'names': item.hosts,
        'owner': item.owner | default('root'),
        'group': item.group | default('root'),
        'reload': item.reload | default([]),
        'key_type': tls_key_type,
        'renew_days': tls_renew_days | int,
        'authority': (item.certificate is defined) | ternary('', tls_authority_address or 'localhost'),
        'port': tls_publish_port | int,
      } }}
  loop: "{{ tls_certificates }}"
  loop_control:
    label: "{{ item.name }}"
  no_log: "{{ tls_secure_logging }}"

- name: Check which certificates are due for renewal
  ansible.builtin.command:
    argv: "{{ __tls_call + ['request', item.name] }}"
  loop: "{{ __tls_authority_certificates }}"
  loop_control:
    label: "{{ item.name }}"
  check_mode: false
  register: __tls_requests
  when: __tls_tools_installed
  changed_when: (__tls_requests.stdout | from_json).changed

- name: Sign the due certificates with the CA
  ansible.builtin.command:
    argv: >-
      {{ __tls_call
         + ['approve', inventory_hostname, item.item.name, '--days', tls_days | string, '--renew-days',
            tls_renew_days | string, '--key-type', tls_key_type, '--names']
         + item.item.hosts }}
    stdin: "{{ (item.stdout | from_json).request }}"
  delegate_to: "{{ __tls_authority }}"
  loop: "{{ __tls_requests.results | rejectattr('skipped', 'defined') }}"
  loop_control:
    label: "{{ item.item.name }}"
  register: __tls_signed
  # Always a change: it runs only for certificates that are due.
  changed_when: true
  when:
    - not ansible_check_mode
    - (item.stdout | from_json).due != ""

- name: Install the signed certificates
  ansible.builtin.command:
    argv: "{{ __tls_call + ['install', item.item.item.name] }}"
    stdin: "{{ (item.stdout | from_json).certificate }}"
  loop: "{{ __tls_signed.results | default([]) | rejectattr('skipped', 'defined') }}"
  loop_control:
    label: "{{ item.item.item.name }}"
  # Always a change: it runs only for certificates that were just signed.
  changed_when: true
  notify: Reload the services that use a new certificate

- name: Install the admin's own certificates
  ansible.builtin.include_tasks: own_certificates.yml
  when: __tls_admin_certificates | length > 0
