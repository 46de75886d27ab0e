---
# A separate nftables table works with both firewall backends, and also covers bridges that OpenNebula creates later.
- name: Look for earlier rules for VMs
  b2ct.cloud.stat:
    path: /etc/b2ct/guests.nft
  register: __base_guest_rules

- name: Set up the rules for VMs
  when: (base_firewall_guest_bridges + base_firewall_guest_links + base_firewall_guest_ports) | length > 0 or __base_guest_rules.stat.exists
  block:
    - name: Create the folder of the rules for VMs
      b2ct.cloud.file:
        path: /etc/b2ct
        state: directory
        owner: root
        group: root
        mode: "0755"

    - name: Write the rules for VMs
      b2ct.cloud.template:
        src: etc/b2ct/guests.nft.j2
        dest: /etc/b2ct/guests.nft
        owner: root
        group: root
        mode: "0644"
        validate: /usr/sbin/nft --check --file %s
      notify: Reload the rules for virtual machines

    - name: Write the unit of the rules for VMs
      b2ct.cloud.template:
        src: etc/systemd/system/b2ct-guests.service.j2
        dest: /etc/systemd/system/b2ct-guests.service
        owner: root
        group: root
        mode: "0644"
      register: __base_guest_unit
      notify: Reload systemd

    - name: Load the rules for VMs now and at boot
      b2ct.cloud.systemd_service:
        name: b2ct-guests.service
        enabled: true
        state: started
      when: not (ansible_check_mode and __base_guest_unit is changed)

    # The unit stays active if somebody flushes all rules.
    - name: Find out whether the kernel has the rules for VMs
      ansible.builtin.command:
        argv: [/usr/sbin/nft, list, tables]
      register: __base_guest_table
      changed_when: "'inet b2ct_guests' not in __base_guest_table.stdout or 'bridge b2ct_guests' not in __base_guest_table.stdout"
      failed_when: false
      when: not ansible_check_mode
      notify: Reload the rules for virtual machines
