---
- name: Write the size of the hypervisors' caches
  b2ct.cloud.copy:
    content: "{{ {'percent': opennebula_frontend_image_cache_percent | int} | to_json }}\n"
    dest: /etc/b2ct/image-cache.json
    owner: root
    group: root
    mode: "0644"

# On the standby node of an HA pair, the driver's directory may be on a volume that is not mounted.
- name: Check whether the transfer driver is here
  b2ct.cloud.stat:
    path: /var/lib/one/remotes/tm/local/clone
  register: __opennebula_frontend_clone

# The transfer manager prefers clone.b2ct for a disk with TM_MAD_SYSTEM = b2ct, and falls back to clone if it is missing (one_tm.rb).
- name: Install the program that copies images through the caches
  b2ct.cloud.node_program:
    name: image_cache
    dest: /var/lib/one/remotes/tm/local/clone.b2ct
    group: oneadmin
    mode: "0750"
  when: __opennebula_frontend_clone.stat.exists
