---
- name: Create the folder of the fence devices
  ansible.builtin.file:
    path: /etc/b2ct/fence
    state: directory
    owner: root
    group: root
    mode: "0700"

- name: Install b2ct-fence
  b2ct.cloud.node_program:
    name: fence
    dest: /usr/local/sbin/b2ct-fence

# The files contain BMC passwords.
- name: Write the fence devices of each node
  ansible.builtin.template:
    src: etc/b2ct/fence/node.json.j2
    dest: /etc/b2ct/fence/{{ item.key }}.json
    owner: root
    group: root
    mode: "0600"
  loop: "{{ fence_nodes | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  no_log: "{{ fence_secure_logging }}"
