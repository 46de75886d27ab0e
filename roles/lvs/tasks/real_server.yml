---
# nft is installed: both firewalls of the role base need it.
- name: Create the folder of the firewall rules
  b2ct.cloud.file:
    path: /etc/b2ct/lvs
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write the firewall rules for VIPs
  b2ct.cloud.config_file:
    src: etc/b2ct/lvs/held.nft.j2
    dest: /etc/b2ct/lvs/held.nft
    owner: root
    group: root
    mode: "0644"
    validate: /usr/sbin/nft --check --file %s
  register: __lvs_held_rules

- name: Write the unit that sets the VIPs
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-lvs-held.service.j2
    dest: "/etc/systemd/system/{{ __lvs_unit }}"
    owner: root
    group: root
    mode: "0644"
  register: __lvs_held

- name: Set the VIPs now and at boot
  b2ct.cloud.systemd_service:
    name: "{{ __lvs_unit }}"
    enabled: true
    state: "{{ 'restarted' if __lvs_held is changed or __lvs_held_rules is changed else 'started' }}"
    daemon_reload: "{{ __lvs_held is changed }}"
  when: not (ansible_check_mode and __lvs_held is changed)
