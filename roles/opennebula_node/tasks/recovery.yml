---
- name: Let oneadmin read Pacemaker's fencing history
  b2ct.cloud.template:
    src: etc/sudoers.d/b2ct_fence_history.j2
    dest: /etc/sudoers.d/b2ct_fence_history
    owner: root
    group: root
    mode: "0440"
    validate: visudo -cf %s
  when: opennebula_node_fence_history

- name: Keep the volumes of VMs inactive after a boot
  when: opennebula_node_hold_volumes
  block:
    - name: Install b2ct-volumes
      b2ct.cloud.copy:
        src: volumes.sh
        dest: /usr/local/sbin/b2ct-volumes
        owner: root
        group: root
        mode: "0755"

    - name: Write the unit that holds the volumes
      b2ct.cloud.template:
        src: etc/systemd/system/b2ct-hold-volumes.service.j2
        dest: /etc/systemd/system/b2ct-hold-volumes.service
        owner: root
        group: root
        mode: "0644"
      register: __opennebula_node_hold_unit

    - name: Enable the unit that holds the volumes
      b2ct.cloud.systemd_service:
        name: b2ct-hold-volumes.service
        daemon_reload: "{{ __opennebula_node_hold_unit is changed }}"
        enabled: true
      when: not (ansible_check_mode and __opennebula_node_hold_unit is changed)
