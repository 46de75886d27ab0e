---
- name: Examine the PCI devices
  b2ct.cloud.query:
    argv: "{{ [ansible_facts['python']['executable'], '-I', '-'] + __hardware_options }}"
    stdin: "{{ lookup('b2ct.cloud.node_script', 'passthrough') }}"
  register: __hardware_examined

- name: Refuse to pass through a device that the node needs
  ansible.builtin.fail:
    msg: "{{ __hardware_devices.refused | join('\n') }}\nChange passthrough in site.yml (hardware_passthrough);
      see docs/reference/opennebula.md, PCI and GPU passthrough"
  when: __hardware_devices.refused | length > 0
