---
# The key is a throw-away one of the tests, unless a repository is named.
opennebula_frontend_repository: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which address') }}/7.4/Debian/12"
opennebula_frontend_gpg_key: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which key') }}"
opennebula_frontend_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
opennebula_frontend_password: not-a-real-password
