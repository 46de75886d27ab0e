---
- name: Install nginx and nftables
  b2ct.cloud.package:
    name: "{{ __rocci_packages }}"
    state: present

- name: Create the account
  ansible.builtin.user:
    name: "{{ __rocci_user }}"
    system: true
    home: "{{ __rocci_home }}"
    create_home: false
    shell: /sbin/nologin

- name: Create the folders
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop: [/etc/b2ct, /opt/b2ct, "{{ __rocci_home }}"]

- name: Copy the archive of rOCCI-server's root file system
  b2ct.cloud.copy:
    src: "{{ rocci_system }}"
    dest: "{{ __rocci_home }}/system.tar.gz"
    owner: root
    group: root
    mode: "0600"
  when: not __rocci_installed.stat.exists

# The directory is renamed only when it is complete, so that a killed run leaves no partial root file system under the final name.
- name: Unpack the root file system
  ansible.builtin.shell:
    cmd: >-
      set -o pipefail
      && printf '%s  system.tar.gz\n' {{ __rocci_sha256 | quote }} | sha256sum --check --quiet
      && rm -rf new && mkdir -m 0755 new
      && tar --extract --gzip --numeric-owner --exclude='./dev/*' --directory=new --file=system.tar.gz
      && { ! command -v restorecon || restorecon -R new; }
      && mv new {{ __rocci_sha256 | quote }} && rm system.tar.gz
    executable: /bin/bash
    chdir: "{{ __rocci_home }}"
    creates: "{{ __rocci_root }}"
  when: not ansible_check_mode

- name: Remove upstream's rate limits from a root file system that an earlier b2ct built
  b2ct.cloud.file:
    path: "{{ __rocci_root }}/opt/rocci/server/config/initializers/rack_attack.rb"
    state: absent
  notify: Restart rOCCI-server
