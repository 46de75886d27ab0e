---
# The key is a throw-away one of the tests, unless a repository is named; the line of OpenNebula as well.
opennebula_frontend_version: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which version') }}"
opennebula_frontend_repository: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which address') }}/\
  {{ opennebula_frontend_version }}/Debian/12"
opennebula_frontend_gpg_key: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which key') }}"
opennebula_frontend_gpg_fingerprint: "{{ lookup('ansible.builtin.pipe', 'python -m tests.opennebula.which fingerprint') }}"
opennebula_frontend_password: not-a-real-password
opennebula_objects_user_passwords: {belle: not-a-real-one-either, small: a-third-one}
identity_ldap_password: 'not: "a" real #one\'
# Any file will do for a datastore that pretends.
opennebula_objects_images:
  - {name: scratch, datastore: disks, type: datablock, size: 100}
  - {name: system, datastore: disks, size: 100}
  - name: small
    datastore: default
    file: "{{ lookup('ansible.builtin.pipe', 'python -m tests.support.media.small_worker') }}"
    sha256: "{{ lookup('ansible.builtin.pipe', 'python -m tests.support.media.small_worker | xargs sha256sum').split()[0] }}"
  - name: from_a_file
    datastore: disks
    file: "{{ inventory_dir }}/site.yml"
    sha256: "{{ lookup('ansible.builtin.file', inventory_dir ~ '/site.yml', rstrip=false) | hash('sha256') }}"
