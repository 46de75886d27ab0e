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
  loop: "{{ {'/etc/wireguard': '0700', '/etc/b2ct': '0755'} | dict2items }}"
  loop_control:
    label: "{{ item.key }}"

- name: Make the key of the tunnel of workers
  ansible.builtin.shell:
    cmd: umask 077 && wg genkey >"$key.part" && sync "$key.part" && mv "$key.part" "$key"
    creates: /etc/wireguard/b2ct-workers.key
  environment:
    key: /etc/wireguard/b2ct-workers.key
  notify: Restart the tunnel of workers

- name: Write the rules of the tunnel of workers
  b2ct.cloud.config_file:
    src: etc/b2ct/tunnel-workers.nft.j2
    dest: /etc/b2ct/tunnel-workers.nft
    owner: root
    group: root
    mode: "0644"
    validate: /usr/sbin/nft --check --file %s
  notify: Restart the tunnel of workers

- name: Read the caches' ports, which running workers use
  b2ct.cloud.deployed:
  register: __workers_vpn_deployed

- name: Write the units that forward to the caches
  b2ct.cloud.config_file:
    src: etc/systemd/system/b2ct-tunnel-cache.{{ item.1 }}.j2
    dest: /etc/systemd/system/b2ct-tunnel-cache-{{ item.0.relay }}.{{ item.1 }}
    owner: root
    group: root
    mode: "0644"
  loop: "{{ __workers_vpn_caches | product(['service', 'socket']) }}"
  loop_control:
    label: "{{ item.0.address }} {{ item.1 }}"
  notify: Restart the tunnel of workers

- name: Write the settings and the unit of the tunnel of workers
  b2ct.cloud.config_file:
    src: "{{ item[1:] }}.j2"
    dest: "{{ item }}"
    owner: root
    group: root
    mode: "{{ '0644' if 'systemd' in item else '0600' }}"
  loop:
    - /etc/wireguard/b2ct-workers.conf
    - /etc/systemd/system/b2ct-tunnel-workers.service
  register: __workers_vpn_files
  notify: Restart the tunnel of workers

- name: Start the tunnel of workers now and at boot
  b2ct.cloud.systemd_service:
    name: b2ct-tunnel-workers.service
    daemon_reload: "{{ __workers_vpn_files is changed }}"
    enabled: true
    state: started
  when: not (ansible_check_mode and __workers_vpn_files is changed)
