---
- name: Keep the datastores on their volume
  b2ct.cloud.datastore_folder:
    path: "{{ opennebula_frontend_datastore_folder }}"
    volume: "{{ opennebula_frontend_datastore_volume }}"
  when: opennebula_frontend_datastore_volume | length > 0

- name: Check whether the role san protects a mount point here
  b2ct.cloud.stat:
    path: /etc/systemd/system/pacemaker.service.d/b2ct-mount-point.conf
  register: __opennebula_frontend_protected

- name: Inspect the folder of the datastores
  b2ct.cloud.stat:
    path: "{{ opennebula_frontend_datastore_folder }}"
    follow: true
  register: __opennebula_frontend_datastores

# A volume that the installer has mounted belongs to root. sshd accepts no key from a home that others can write to.
- name: Give oneadmin its home, datastores and .ssh folder
  b2ct.cloud.file:
    path: "{{ item.key }}"
    state: directory
    owner: oneadmin
    group: oneadmin
    mode: "{{ item.value }}"
  loop: "{{ __opennebula_frontend_folders | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  when:
    - __opennebula_frontend_installed.stat.exists
    # The san role sets mode 0500 on a mount point, which must stay inaccessible while its file system is not mounted.
    - >-
      item.key != opennebula_frontend_datastore_folder or not __opennebula_frontend_protected.stat.exists
      or __opennebula_frontend_datastores.stat.mode | default('') != '0500'

# The package generates this key on most systems. Its ssh agent uses it for connections to hypervisors.
- name: Generate oneadmin's key if the package did not
  ansible.builtin.command:
    argv: [ssh-keygen, -q, -t, rsa, -b, "4096", -N, "", -C, "oneadmin@{{ inventory_hostname }}", -f, /var/lib/one/.ssh/id_rsa]
    creates: /var/lib/one/.ssh/id_rsa
  become: true
  become_user: oneadmin
  when: __opennebula_frontend_installed.stat.exists
  notify: Reload oneadmin's ssh agent

- name: Restrict the key's permissions
  ansible.builtin.file:
    path: /var/lib/one/.ssh/id_rsa
    owner: oneadmin
    group: oneadmin
    mode: "0600"
  when:
    - __opennebula_frontend_installed.stat.exists
    - not ansible_check_mode

# If the key has a passphrase (the admin adds it to the agent), the public key can only be read from the .pub file.
- name: Read oneadmin's public key
  b2ct.cloud.query:
    argv: [sh, -c, 'ssh-keygen -y -P "" -f "$0" || cat "$0.pub"', /var/lib/one/.ssh/id_rsa]
  register: __opennebula_frontend_key
  # In check mode, a missing key was not generated.
  failed_when: __opennebula_frontend_key.rc != 0 and not ansible_check_mode
  when: __opennebula_frontend_installed.stat.exists

# The drivers copy an image over ssh from the front-end, also when they run on it.
- name: Authorize oneadmin's own key
  b2ct.cloud.blockinfile:
    path: /var/lib/one/.ssh/authorized_keys
    create: true
    owner: oneadmin
    group: oneadmin
    mode: "0600"
    marker: "# {mark} b2ct: this front-end"
    block: "{{ __opennebula_frontend_key.stdout }}"
  when: __opennebula_frontend_key.rc | default(1) == 0
  register: __opennebula_frontend_authorized

# The package authorizes the first key outside of b2ct's blocks, where it would stay valid after it was replaced.
- name: Remove other copies of this node's key  # noqa: no-handler
  b2ct.cloud.replace:
    path: /var/lib/one/.ssh/authorized_keys
    regexp: ^ssh-rsa \S+ oneadmin@{{ ansible_facts['hostname'] | regex_escape }}(\.\S+)?\n(?!(ssh-.*\n)*\# END b2ct)
    owner: oneadmin
    group: oneadmin
    mode: "0600"
  when:
    - __opennebula_frontend_authorized is changed
    - not ansible_check_mode

- name: Collect the other nodes' host keys
  ansible.builtin.import_tasks: peers.yml
