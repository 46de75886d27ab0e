---
- name: Find the root file system that the service uses now
  b2ct.cloud.query:
    argv: [sed, -n, 's|^RootDirectory=.*/||p', "{{ __rocci_unit_file }}"]
  register: __rocci_in_use
  failed_when: __rocci_in_use.rc not in [0, 2]  # 2: there is no unit yet
  when: rocci_system | length == 0

- name: Check whether the root file system is installed
  b2ct.cloud.stat:
    path: "{{ __rocci_root }}"
  register: __rocci_installed

- name: Refuse to start without the root file system
  ansible.builtin.assert:
    that:
      - rocci_system | length > 0 or __rocci_installed.stat.exists
      - __rocci_sha256 is match('[0-9a-f]{64}$')
    quiet: true
    fail_msg: >-
      The system in which rOCCI-server runs is neither on the node nor on this workstation. Nothing was changed.
      Build it with: b2ct image build SITE --rocci
      (without site.yml, also set rocci_system and rocci_sha256 to that archive and its checksum)

- name: Refuse a service without protection
  ansible.builtin.assert:
    that:
      - rocci_names | length > 0
      - rocci_certificate | length > 0
      - rocci_clients | length > 0
      - rocci_clients | select('regex', '/0+$|[^0-9A-Fa-f.:/]') | length == 0
      - rocci_keystone is match('https://|$')
    quiet: true
    fail_msg: >-
      rOCCI-server needs rocci_names, rocci_certificate and rocci_clients (not every address); rocci_keystone must
      begin with https:// or be empty
