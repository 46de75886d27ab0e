---
- name: Check whether the CPU supports virtualization
  b2ct.cloud.query:
    argv: [grep, -cwE, 'vmx|svm', /proc/cpuinfo]
  register: __opennebula_node_cpu
  failed_when: __opennebula_node_cpu.rc > 1

- name: Refuse a CPU without virtualization
  ansible.builtin.assert:
    that: __opennebula_node_cpu.stdout | int > 0 or opennebula_node_emulation
    fail_msg: >-
      the CPU has neither vmx nor svm, so KVM cannot run: enable virtualization (VT-x, AMD-V) in the firmware; if this
      is a virtual machine, enable nested virtualization on its host; for trials set opennebula_node_emulation
    quiet: true
