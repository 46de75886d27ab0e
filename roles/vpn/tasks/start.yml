---
- name: Check whether this node is the gateway now
  b2ct.cloud.query:
    argv: [systemctl, is-active, b2ct-vm-gateway.service]
  register: __vpn_gateway
  failed_when: false

- name: Start the tunnel to sites together with the gateway
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    daemon_reload: "{{ __vpn_sites_files is changed }}"
    enabled: "{{ true if item == 'b2ct-tunnel-sites.service' else omit }}"
    state: "{{ 'started' if __vpn_gateway.rc == 0 else omit }}"
  loop: "{{ ['b2ct-tunnel-sites.service'] + (['b2ct-vpn.service', 'b2ct-tunnel-echo.socket'] if __vpn_gateway.rc == 0 else []) }}"
  when: not (ansible_check_mode and __vpn_sites_files is changed)
