---
# The key is a throw-away one of the tests, unless a repository is named.
opennebula_frontend_repository: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which address') }}/6.10/AlmaLinux/9/x86_64"
opennebula_frontend_gpg_key: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which key') }}"
opennebula_frontend_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
opennebula_frontend_password: not-a-real-password
# The EL-shaped repository has no EPEL.
opennebula_repository_epel: false
