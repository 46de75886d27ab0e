---
- name: Check which hypervisors are ready for OpenNebula
  b2ct.cloud.peer:
    # In check mode, a new one has not got the key that a real run gives it.
    path: "{{ '/var/lib/one/.ssh/authorized_keys' if item in opennebula_objects_fenced_hosts and not ansible_check_mode else '' }}"
  delegate_to: "{{ item }}"
  loop: "{{ __opennebula_objects_machines }}"
  register: __opennebula_objects_asked

- name: Look up the hosts of the other hypervisors
  b2ct.cloud.opennebula_host:
    endpoint: "{{ opennebula_objects_endpoint }}"
    auth_file: "{{ opennebula_objects_auth_file }}"
    ca_file: "{{ opennebula_objects_ca_file or omit }}"
    name: "{{ item }}"
    wait: false
  loop: "{{ __opennebula_objects_away }}"
  check_mode: true
  changed_when: false  # it only looks
  register: __opennebula_objects_known

# A new host that is not ready would be in the state ERROR, for which the front-end fences it.
- name: Manage the hosts
  b2ct.cloud.opennebula_host:
    endpoint: "{{ opennebula_objects_endpoint }}"
    auth_file: "{{ opennebula_objects_auth_file }}"
    ca_file: "{{ opennebula_objects_ca_file or omit }}"
    name: "{{ item.name }}"
    cluster: "{{ item.cluster | default(omit) }}"
    status: "{{ item.status | default(omit) }}"
    im_mad: "{{ item.drivers | default('kvm') }}"
    vm_mad: "{{ item.drivers | default('kvm') }}"
    template: "{{ (opennebula_objects_hosts | selectattr('name', 'eq', item.name) | first).attributes | default(omit) }}"
    secret_attributes: "{{ item.secret_attributes | default(omit) }}"
    wait: false
  loop: "{{ opennebula_objects_hosts | rejectattr('name', 'in', __opennebula_objects_later) | map('combine', __opennebula_objects_no_attributes) }}"
  loop_control:
    label: "{{ item.name }}"
  register: __opennebula_objects_managed

- name: Wait until oned monitors the hosts that have changed
  b2ct.cloud.opennebula_host:
    endpoint: "{{ opennebula_objects_endpoint }}"
    auth_file: "{{ opennebula_objects_auth_file }}"
    ca_file: "{{ opennebula_objects_ca_file or omit }}"
    name: "{{ item }}"
    wait_timeout: "{{ opennebula_objects_host_timeout }}"
    fail_on_error: true
  loop: "{{ __opennebula_objects_managed.results | select('changed') | map(attribute='item.name') | reject('in', __opennebula_objects_away) }}"
  when: not ansible_check_mode
  register: __opennebula_objects_waited
  failed_when: false  # the other objects do not need the host; it is reported below

- name: Report the hosts that OpenNebula cannot use yet
  ansible.builtin.debug:
    msg: |-
      {% for name in __opennebula_objects_later %}
      {{ name }}: it becomes a host of OpenNebula when it has been deployed
      {% endfor %}
      {% for one in __opennebula_objects_broken %}
      {{ one.item }}: {{ one.msg.split() | join(' ') }}
      {% endfor %}
  when: __opennebula_objects_later | length > 0 or __opennebula_objects_broken | length > 0
  tags: [unfinished]
