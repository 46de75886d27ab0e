---
- name: Write the size of the hypervisors' caches
  ansible.builtin.copy:
    content: "{{ {'percent': opennebula_frontend_image_cache_percent | int} | to_json }}\n"
    dest: /etc/b2ct/image-cache.json
    owner: root
    group: root
    mode: "0644"

# On the standby machine of a pair, the folder may be that of a volume which is not mounted.
- name: Check whether the transfer driver is here
  ansible.builtin.stat:
    path: /var/lib/one/remotes/tm/local/clone
  register: __opennebula_frontend_clone

# The transfer manager prefers it for a disk with TM_MAD_SYSTEM = b2ct, and does without it (one_tm.rb).
- name: Install the program that copies images through the caches
  b2ct.cloud.node_program:
    name: image_cache
    dest: /var/lib/one/remotes/tm/local/clone.b2ct
    group: oneadmin
    mode: "0750"
  when: __opennebula_frontend_clone.stat.exists
