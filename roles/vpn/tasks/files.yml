---
- name: Install WireGuard
  b2ct.cloud.package:
    name: wireguard-tools
    state: present

- name: Create the folders
  b2ct.cloud.file:
    path: "{{ item.key }}"
    state: directory
    owner: root
    group: root
    mode: "{{ item.value }}"
  loop: "{{ {'/etc/wireguard': '0700', '/etc/b2ct': '0755', '/usr/libexec/b2ct': '0755'} | dict2items }}"
  loop_control:
    label: "{{ item.key }}"

- name: Write the key of the tunnel to sites
  b2ct.cloud.copy:
    content: "{{ vpn_key }}\n"
    dest: /etc/wireguard/b2ct-sites.key
    owner: root
    group: root
    mode: "0600"
  diff: false
  no_log: "{{ vpn_secure_logging }}"
  notify: Restart the tunnel to sites

- name: Write the rules of the tunnel to sites
  b2ct.cloud.config_file:
    src: etc/b2ct/tunnel-sites.nft.j2
    dest: /etc/b2ct/tunnel-sites.nft
    owner: root
    group: root
    mode: "0644"
    validate: /usr/sbin/nft --check --file %s
  notify: Restart the tunnel to sites

- name: Install the program that watches the tunnel to sites
  b2ct.cloud.node_program:
    name: vpn
    dest: /usr/local/sbin/b2ct-vpn
  notify: Restart the tunnel to sites

- name: Install the program that answers another site's VPN test
  b2ct.cloud.copy:
    src: echo.sh
    dest: /usr/libexec/b2ct/tunnel-echo
    owner: root
    group: root
    mode: "0755"

- name: Write the settings and units of the tunnel to sites
  b2ct.cloud.config_file:
    src: "{{ item[1:] }}.j2"
    dest: "{{ item }}"
    owner: root
    group: root
    mode: "{{ '0644' if 'systemd' in item else '0600' }}"
  loop:
    - /etc/wireguard/b2ct-sites.conf
    - /etc/b2ct/vpn.json
    - /etc/systemd/system/b2ct-vpn.service
    - /etc/systemd/system/b2ct-tunnel-echo.socket
    - /etc/systemd/system/b2ct-tunnel-echo@.service
    - /etc/systemd/system/b2ct-tunnel-sites.service
  register: __vpn_sites_files
  notify: Restart the tunnel to sites
