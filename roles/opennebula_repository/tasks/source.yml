---
- name: Refuse a repository without TLS
  ansible.builtin.assert:
    that:
      - opennebula_repository_url is match('https://')
      - opennebula_repository_gpg_key is match('https://')
    fail_msg: >-
      OpenNebula's repository and its key must be https:// addresses, and are
      {{ [opennebula_repository_url, opennebula_repository_gpg_key] | map('regex_replace', '//[^/]*@', '//') | join(' and ') }}
      (opennebula_repository_url and opennebula_repository_gpg_key)
    quiet: true

# dnf installs nothing while it cannot read one of its repositories.
- name: Remove the repository if it is outdated
  b2ct.cloud.package_source:
    remove_outdated: "{{ __opennebula_repository_file }}"
    url: "{{ opennebula_repository_url }}"
    login: "{{ opennebula_repository_login }}"
  when: ansible_facts['os_family'] == 'RedHat'

- name: Install the packages for TLS and the signing key
  b2ct.cloud.package:
    name: "{{ __opennebula_repository_tools }}"
    state: present

- name: Create the folder of the key
  b2ct.cloud.file:
    path: "{{ __opennebula_repository_key | dirname }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Install OpenNebula's signing key after checking its fingerprint
  b2ct.cloud.openpgp_key:
    url: "{{ opennebula_repository_gpg_key }}"
    fingerprint: "{{ opennebula_repository_gpg_fingerprint }}"
    dest: "{{ __opennebula_repository_key }}"
    # dnf would import a key by itself; this is the one whose fingerprint was checked.
    rpm: "{{ ansible_facts['os_family'] == 'RedHat' }}"
    repository: "{{ opennebula_repository_url }}"
    login: "{{ opennebula_repository_login }}"
    owner: root
    group: root
    mode: "0644"
  register: __opennebula_repository_trusted

- name: Add the repository
  b2ct.cloud.package_source:
    dest: "{{ __opennebula_repository_file }}"
    url: "{{ opennebula_repository_url }}"
    login: "{{ opennebula_repository_login }}"
    gpg_key: "{{ __opennebula_repository_key }}"
    components: [opennebula]
    signed_metadata: true
  register: __opennebula_repository_added
