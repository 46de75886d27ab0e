---
# The key is a throw-away one of the tests.
opennebula_node_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
# Containers see the CPU of the host they run on.
opennebula_node_emulation: true
# Accounts get their IDs in the order of installation, and the test compares /etc/passwd. Today's b2ct installs
# swtpm-tools, which brings this one, before libvirt; on an upgraded node it comes last.
test_commands:
  - useradd --system --user-group --no-create-home --shell /bin/false tss
