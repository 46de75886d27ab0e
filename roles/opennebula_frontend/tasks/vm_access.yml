---
- name: Create the folder of the drivers' additions
  b2ct.cloud.file:
    path: /usr/libexec/b2ct
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Let the VM driver call the hypervisors' port filters
  b2ct.cloud.copy:
    src: route_ports.rb
    dest: /usr/libexec/b2ct/route_ports.rb
    owner: root
    group: root
    mode: "0644"
  notify: Restart oned

- name: Look for the defaults of the KVM driver
  b2ct.cloud.stat:
    path: /etc/one/vmm_exec/vmm_exec_kvm.conf
  register: __opennebula_frontend_kvm_defaults

# oned creates the password whenever it starts a VM that has none, and stores it in the VM, where the web interface reads it.
- name: Give each console a password
  b2ct.cloud.oned_conf:
    path: /etc/one/vmm_exec/vmm_exec_kvm.conf
    settings:
      GRAPHICS: {RANDOM_PASSWD: "YES"}
  when: __opennebula_frontend_kvm_defaults.stat.exists
  notify: Restart oned
