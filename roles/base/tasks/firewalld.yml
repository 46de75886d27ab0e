---
- name: Write firewalld's zone
  b2ct.cloud.template:
    src: etc/firewalld/zones/b2ct.xml.j2
    dest: /etc/firewalld/zones/b2ct.xml
    owner: root
    group: root
    mode: "0644"
    validate: "{{ '/etc/firewalld/zones/b2ct.xml' | b2ct.cloud.validation_for }}"
  register: __base_zone
  notify: Reload firewalld

# Without this policy, firewalld blocks new connections to and from bridged VMs.
- name: Write firewalld's policy for forwarded packets
  b2ct.cloud.template:
    src: etc/firewalld/policies/b2ct-forward.xml.j2
    dest: /etc/firewalld/policies/b2ct-forward.xml
    owner: root
    group: root
    mode: "0644"
  register: __base_forward_policy
  notify: Reload firewalld

- name: Set the zone as the default
  b2ct.cloud.lineinfile:
    path: /etc/firewalld/firewalld.conf
    regexp: ^DefaultZone=
    line: DefaultZone=b2ct
  register: __base_default_zone
  notify: Reload firewalld

# The filter would drop the VMs' IPv6 packets, for which this node has no route (firewalld issue 1235).
- name: Switch off firewalld's reverse path filter for bridged VMs
  b2ct.cloud.lineinfile:
    path: /etc/firewalld/firewalld.conf
    regexp: ^IPv6_rpfilter=
    line: IPv6_rpfilter=no
  when: base_firewall_bridges
  notify: Reload firewalld

- name: Check firewalld's configuration
  ansible.builtin.command:
    argv: [firewall-offline-cmd, --check-config]
  when: __base_zone is changed or __base_forward_policy is changed or __base_default_zone is changed
  changed_when: false

- name: Start firewalld and enable it at boot
  b2ct.cloud.systemd_service:
    name: firewalld.service
    enabled: true
    state: started
