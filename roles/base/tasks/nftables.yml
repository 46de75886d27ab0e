---
# A host that b2ct has not installed may have the admin's own rules.
- name: Protect the admin's own rules
  block:
    - name: Read nftables' rules
      b2ct.cloud.query:
        argv: [base64, /etc/nftables.conf]  # Ansible refuses output that is not UTF-8
      register: __base_old_rules
      failed_when: false  # a missing file has no rules

    - name: Refuse to drop firewall rules
      ansible.builtin.assert:
        that: __base_rule_lines | length == 0 or __base_old_text is search('table inet b2ct|# Written by b2ct')
        quiet: true
        fail_msg: >-
          /etc/nftables.conf has your own rules, such as '{{ __base_rule_lines | first | default('') }}', which the role would drop. Set
          base_firewall to false, or list your ports in base_firewall_extra_rules and move the file away
      vars:
        __base_old_text: "{{ __base_old_rules.stdout | default('') | b64decode }}"
        # Debian's own file has only empty chains.
        __base_empty_line: "(#.*|flush ruleset|(table|chain) [^{]*[{]|type filter hook [a-z]+ priority [a-z0-9]+;( policy accept;)?|[}]|)$"
        __base_rule_lines: "{{ __base_old_text.splitlines() | map('trim') | reject('match', __base_empty_line) | list }}"

- name: Write nftables' rules
  b2ct.cloud.template:
    src: etc/nftables.conf.j2
    dest: /etc/nftables.conf
    owner: root
    group: root
    mode: "0755"
    validate: /usr/sbin/nft -c -f %s
  notify: Reload nftables

# Debian's unit flushes all tables when it stops, as in an update: all security groups would be open.
- name: Let nftables remove only its own rules
  b2ct.cloud.copy:
    src: nftables.service.d/b2ct.conf
    dest: /etc/systemd/system/nftables.service.d/
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: base_firewall_bridges
  notify: Reload systemd

- name: Start nftables and enable it at boot
  b2ct.cloud.systemd_service:
    name: nftables.service
    enabled: true
    state: started
