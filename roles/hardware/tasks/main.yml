---
- name: Look for an earlier use of kernel arguments or PCI devices
  b2ct.cloud.traces:
  register: __hardware_traces

- name: Set up kernel arguments and PCI devices, or withdraw them
  ansible.builtin.include_tasks: manage.yml
  when: (hardware_kernel_arguments or hardware_passthrough or hardware_offered_devices) | length > 0 or __hardware_traces.found
