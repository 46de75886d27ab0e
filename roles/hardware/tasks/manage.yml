---
- name: Gather the needed facts
  ansible.builtin.setup:
    gather_subset: [min]
  when: ansible_facts['os_family'] is not defined

- name: Load the variables of this distribution
  ansible.builtin.include_vars: "{{ ansible_facts['os_family'] }}.yml"

- name: Refuse PCI devices that the node needs
  ansible.builtin.include_tasks: examine.yml
  when: hardware_passthrough | length > 0 or hardware_offered_devices | length > 0

- name: Install the tool that edits the boot menu
  b2ct.cloud.package:
    name: "{{ __hardware_loader_packages }}"
  when: hardware_kernel_arguments | length > 0 and __hardware_loader_packages | length > 0

- name: Set the kernel arguments for the next boot
  b2ct.cloud.kernel_arguments:
    arguments: "{{ hardware_kernel_arguments }}"
    drop_in: "{{ __hardware_drop_in }}"
  register: __hardware_kernel

- name: Pass PCI devices through, or stop doing so
  ansible.builtin.include_tasks: "{{ 'passthrough' if hardware_passthrough else 'former_passthrough' }}.yml"

- name: Report what the node still lacks
  ansible.builtin.debug:
    msg: "{{ __hardware_due | map('regex_replace', '^', inventory_hostname ~ ': ') | join('\n') }}"
  when: __hardware_due | length > 0 and not ansible_check_mode
  tags: [unfinished]
