---
- name: Check whether PCI devices were passed through
  b2ct.cloud.stat:
    path: "{{ __hardware_program }}"
  register: __hardware_former

# A VM may still use a device, so the devices stay bound to vfio-pci until the next boot. The program is removed last, because its
# presence shows that files remain.
- name: Stop binding PCI devices to vfio-pci at boot
  b2ct.cloud.file:
    path: "{{ item }}"
    state: absent
  loop:
    - /etc/systemd/system/multi-user.target.wants/b2ct-passthrough.service
    - "{{ __hardware_unit }}"
    - "{{ __hardware_rules }}"
    - "{{ __hardware_program }}"
  when: __hardware_former.stat.exists
  notify: Forget the unit for PCI devices
