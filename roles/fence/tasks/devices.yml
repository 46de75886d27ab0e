---
- name: Create the folder of the fence devices
  b2ct.cloud.file:
    path: /etc/b2ct/fence
    state: directory
    owner: root
    group: root
    mode: "0700"

- name: Install b2ct-fence
  b2ct.cloud.node_program:
    name: fence
    dest: /usr/local/sbin/b2ct-fence

- name: Write the fence devices, unless that breaks working ones
  block:
    # The files contain BMC passwords.
    - name: Write the fence devices of each node
      b2ct.cloud.template:
        src: etc/b2ct/fence/node.json.j2
        dest: /etc/b2ct/fence/{{ item.key }}.json
        owner: root
        group: root
        mode: "0600"
        validate: /usr/local/sbin/b2ct-fence {{ item.key }} compare %s
      loop: "{{ fence_nodes | dict2items }}"
      loop_control:
        label: "{{ item.key }}"
      no_log: "{{ fence_secure_logging }}"
      register: __fence_written
  rescue:
    - name: Name the nodes that keep their former fence devices
      ansible.builtin.fail:
        msg: >-
          The fence devices of {{ __fence_written.results | default([]) | select('failed') | map(attribute='item.key') | join(', ') }}
          were not replaced. If the former ones work, the new ones must report on, too; see journalctl -t b2ct-fence.
          Correct them (fence_nodes, vault_fence_passwords), or change the device first. To replace them anyway, remove their file in
          /etc/b2ct/fence
