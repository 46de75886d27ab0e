---
- name: Set up rOCCI-server
  hosts: all
  become: true
  vars:
    rocci_enabled: true
    rocci_system: "{{ test_folder }}/system.tar.gz"
    rocci_sha256: "{{ lookup('ansible.builtin.pipe', 'sha256sum ' ~ rocci_system) | split | first }}"
    rocci_calls_per_second: 2
    rocci_names: [cloud.scenario.example.org]
    rocci_clients: [10.89.0.0/24]
    rocci_certificate: /etc/b2ct/tls/opennebula
    rocci_client_authorities: /etc/b2ct/tls/clients.pem
  roles:
    - role: b2ct.cloud.rocci
