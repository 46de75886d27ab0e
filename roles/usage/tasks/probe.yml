---
- name: Look for OpenNebula's probes of VMs
  b2ct.cloud.stat:
    path: "{{ item | dirname }}"
  loop:
    - /var/lib/one/remotes/im/kvm-probes.d/vm/monitor/b2ct-cpu-probe
    - /var/lib/one/remotes/im/qemu-probes.d/vm/monitor/b2ct-cpu-probe
  register: __usage_probes

- name: Add the probe for CPU time
  b2ct.cloud.copy:
    src: b2ct-cpu-probe
    dest: "{{ item }}"
    owner: oneadmin
    group: oneadmin
    mode: "0750"
  loop: "{{ __usage_probes.results | selectattr('stat.exists') | map(attribute='item') }}"
  notify: Copy the probe for CPU time to the hypervisors
