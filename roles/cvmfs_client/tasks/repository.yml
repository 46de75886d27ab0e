---
- name: Install the packages for TLS and the signing key
  b2ct.cloud.package:
    name: "{{ __cvmfs_client_tools }}"
    state: present

- name: Create the folder of trusted keys
  b2ct.cloud.file:
    path: "{{ __cvmfs_client_key | dirname }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Install CernVM's signing keys after checking their fingerprints
  b2ct.cloud.openpgp_key:
    url: "{{ item.url }}"
    fingerprint: "{{ item.fingerprint }}"
    dest: "{{ item.dest }}"
    # dnf imports the older key from its file when a package needs it.
    rpm: "{{ ansible_facts['os_family'] == 'RedHat' and item.dest == __cvmfs_client_key }}"
    owner: root
    group: root
    mode: "0644"
  loop: "{{ __cvmfs_client_signing_keys }}"
  loop_control:
    label: "{{ item.dest }}"

- name: Add the repository, and read its package lists
  block:
    - name: Add the repository
      b2ct.cloud.template:
        src: "etc{{ '/yum.repos.d/cernvm.repo' if ansible_facts['os_family'] == 'RedHat' else '/apt/sources.list.d/cernvm.sources' }}.j2"
        dest: "{{ __cvmfs_client_source }}"
        owner: root
        group: root
        mode: "0644"
      register: __cvmfs_client_repository_file

    - name: Read its package lists
      ansible.builtin.apt:
        update_cache: true
      when:
        - ansible_facts['os_family'] == 'Debian'
        - __cvmfs_client_repository_file is changed
      changed_when: false  # refreshed lists are not a change

  rescue:
    # A broken repository would make every other use of apt fail, and the next run would not read its unchanged file again.
    - name: Remove a repository that cannot be read
      b2ct.cloud.file:
        path: "{{ __cvmfs_client_source }}"
        state: absent

    - name: Report why the repository cannot be read
      ansible.builtin.fail:
        msg: >-
          {{ cvmfs_client_package_repository }} cannot be read ({{ ansible_failed_result.msg | default('no reason was given') }});
          {{ __cvmfs_client_source }} was removed again
