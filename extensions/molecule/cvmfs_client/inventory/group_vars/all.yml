---
# The kernel's automounter, and what a mount needs.
test_capabilities: [SYS_ADMIN]
test_has_autofs: "{{ '/dev/autofs' is exists }}"
test_options: "{{ ['--device=/dev/autofs'] if test_has_autofs else [] }}"
# Throw-away keys of the tests: see tests/cvmfs/build.py.
test_folder: "{{ lookup('ansible.builtin.env', 'B2CT_TEST_CACHE') }}/cvmfs"
cvmfs_client_key_url: https://packages.scenario.example.org/repo/signing.key
cvmfs_client_key_fingerprint: "{{ lookup('ansible.builtin.file', test_folder ~ '/fingerprint') }}"
cvmfs_client_domains:
  own.example.org:
    servers: ["http://stratum-one.example.org/cvmfs/@fqrn@"]
    keys: ["{{ lookup('ansible.builtin.file', test_folder ~ '/own.pub') }}"]
