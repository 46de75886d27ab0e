---
- name: Check whether the probe for PCI devices is here
  b2ct.cloud.stat:
    path: /var/lib/one/remotes/etc/im/kvm-probes.d/pci.conf
  register: __opennebula_frontend_probe

# A trailing comment marks b2ct's filter. An admin's own filter is kept as long as the site passes no PCI device through.
- name: Set the PCI devices that hypervisors report
  ansible.builtin.replace:
    path: /var/lib/one/remotes/etc/im/kvm-probes.d/pci.conf
    regexp: "{{ __opennebula_frontend_pci.any if opennebula_frontend_pci_devices else __opennebula_frontend_pci.own }}"
    replace: >-
      :filter: '{{ opennebula_frontend_pci_devices | join(",") or "0:0" }}'{{ " # b2ct: passthrough" if opennebula_frontend_pci_devices else "" }}
  when: __opennebula_frontend_probe.stat.exists
  notify: Copy the probes to the hypervisors
