---
- name: Create the folder of the gateway's rules
  b2ct.cloud.file:
    path: /etc/b2ct
    state: directory
    owner: root
    group: root
    mode: "0755"

# nft is installed: both firewalls of the role base need it.
- name: Write the gateway's rules
  b2ct.cloud.config_file:
    src: etc/b2ct/vm-gateway.nft.j2
    dest: /etc/b2ct/vm-gateway.nft
    owner: root
    group: root
    mode: "0644"
    validate: /usr/sbin/nft --check --file %s
  notify: Restart the gateway

- name: Write the gateway's unit
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-vm-gateway.service.j2
    dest: /etc/systemd/system/b2ct-vm-gateway.service
    owner: root
    group: root
    mode: "0644"
  register: __vm_network_gateway_unit
  notify:
    - Reload the units of the network
    - Restart the gateway

- name: Check whether this node of an HA pair is active
  b2ct.cloud.pair_active:
    address: "{{ vm_network_failover_address }}"
  register: __vm_network_pair
  when: vm_network_failover_address | length > 0

# Heartbeat skips a unit that is not installed yet, and tries again only at the next failover.
- name: Start the gateway, and enable it at boot unless an HA pair manages it
  b2ct.cloud.systemd_service:
    name: b2ct-vm-gateway.service
    enabled: "{{ vm_network_start_gateway }}"
    state: started
  when:
    - vm_network_start_gateway or __vm_network_pair.active | default(false)
    - not (ansible_check_mode and __vm_network_gateway_unit is changed)

- name: Find out whether this node forwards packets, although it is not the gateway now
  b2ct.cloud.query:
    argv:
      - sh
      - -c
      - case $(systemctl is-active b2ct-vm-gateway.service) in inactive | failed) cat /proc/sys/net/ipv4/ip_forward ;; esac
  register: __vm_network_forwarding
  when: not vm_network_start_gateway

- name: Stop forwarding packets
  ansible.builtin.command:
    argv: [/sbin/sysctl, --quiet, --write, net.ipv4.ip_forward=0, net.ipv4.conf.all.accept_redirects=0]
  changed_when: true # it was on
  when: __vm_network_forwarding.stdout | default('') == '1'
