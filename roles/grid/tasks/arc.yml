---
# ARC would search for a prime at each start until it has found one, which takes many minutes.
- name: Write the Diffie-Hellman group of RFC 7919
  ansible.builtin.command:
    argv: [openssl, genpkey, -genparam, -algorithm, DH, -pkeyopt, "group:ffdhe4096", -out, /var/spool/arc/jobstatus/dhparam.pem]
    creates: /var/spool/arc/jobstatus/dhparam.pem

- name: Configure ARC
  b2ct.cloud.config_file:
    src: etc/arc.conf.j2
    dest: /etc/arc.conf
    owner: root
    group: root
    mode: "0644"
    validate: arcctl --config %s config verify
  notify: Restart ARC

# Before the first start, so that a new CE starts only once.
- name: Restart what has changed
  ansible.builtin.meta: flush_handlers

- name: Start the CE with the system
  b2ct.cloud.systemd_service:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: [nginx, b2ct-grid-gate, b2ct-grid-relay.socket, arc-arex, arc-arex-ws]
  when: not (ansible_check_mode and __grid_gate_files is changed)
