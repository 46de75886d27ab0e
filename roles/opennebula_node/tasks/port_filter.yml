---
- name: Check the front-ends
  ansible.builtin.import_tasks: frontend_ready.yml

- name: Create the folder of the port filter's settings
  b2ct.cloud.file:
    path: /etc/b2ct
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write the port filter's settings
  ansible.builtin.import_tasks: port_settings.yml

- name: Let oneadmin run the port filter
  b2ct.cloud.template:
    src: etc/sudoers.d/b2ct_port_filter.j2
    dest: /etc/sudoers.d/b2ct_port_filter
    owner: root
    group: root
    mode: "0440"
    validate: visudo -cf %s

# After its settings, because the front-end calls the program as soon as it is there.
- name: Install the port filter
  b2ct.cloud.node_program:
    name: port_filter
    dest: /usr/local/sbin/b2ct-port-filter
  notify: Restart the port filter

- name: Write the port filter's unit
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-port-filter.service.j2
    dest: /etc/systemd/system/b2ct-port-filter.service
    owner: root
    group: root
    mode: "0644"
  register: __opennebula_node_filter_unit
  notify: Restart the port filter

- name: Start the port filter and enable it at boot
  b2ct.cloud.systemd_service:
    name: b2ct-port-filter.service
    daemon_reload: "{{ __opennebula_node_filter_unit is changed }}"
    enabled: true
    state: started
  when: not (ansible_check_mode and __opennebula_node_filter_unit is changed)

- name: Look for VMs that the port filter does not know
  ansible.builtin.command:
    argv: [/usr/local/sbin/b2ct-port-filter, check]
  register: __opennebula_node_filter_check
  changed_when: false
  when: not ansible_check_mode

- name: Filter the ports of the VMs that already run
  when: not ansible_check_mode and (__opennebula_node_filter_check.stdout | from_json).unrecorded | length > 0
  block:
    # oned answers only on the active front-end. If none does, b2ct status and b2ct verify name the ports.
    - name: Ask oned for their NICs
      ansible.builtin.command:
        argv: "{{ ['python3', '-I', '-'] + (__opennebula_node_filter_check.stdout | from_json).unrecorded }}"
        stdin: "{{ lookup('b2ct.cloud.node_script', 'oned_nics') }}"
      delegate_to: "{{ item }}"
      loop: "{{ __opennebula_node_frontends }}"
      register: __opennebula_node_nics
      changed_when: false
      failed_when: false

    - name: Give their NICs to the port filter
      ansible.builtin.command:
        argv: [/usr/local/sbin/b2ct-port-filter, adopt]
        stdin: "{{ item.stdout }}"
      loop: "{{ __opennebula_node_nics.results | selectattr('stdout', 'defined') | selectattr('stdout', 'search', '<VM>') }}"
      loop_control:
        label: "{{ item.item }}"
      changed_when: true
