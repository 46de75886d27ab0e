---
# A site's node has the entries of site.yml. The file of a plain inventory's host may be the admin's own.
- name: Protect the admin's own host entries
  when: not __base_of_site and (base_fqdn != '' or __base_lines_of_hosts | length > 0)
  block:
    - name: Read /etc/hosts
      b2ct.cloud.query:
        argv: [base64, /etc/hosts]  # Ansible refuses output that is not UTF-8
      register: __base_old_hosts
      failed_when: false  # a missing file has no entries

    - name: Refuse to drop host entries
      ansible.builtin.assert:
        that: __base_lost_names | length == 0 or __base_own_line in __base_old_text
        quiet: true
        fail_msg: >-
          /etc/hosts has {{ __base_lost_names | join(', ') }}, which the role would drop. Add these names to base_hosts_extra, or
          remove them from the file
      vars:
        # Only the role's template has this line. In its own file, an entry that leaves base_hosts is meant to go.
        __base_own_line: "::1 localhost localhost.localdomain ip6-localhost ip6-loopback"
        __base_old_text: "{{ __base_old_hosts.stdout | default('') | b64decode }}"
        # On Debian, 127.0.1.1 begins with the host's own name, or one that it once had, long and short.
        __base_debian_names: '(?m)(?<=^127\.0\.1\.1)[ \t]+([^#\s.]+)\S*([ \t]+\1(\.\S*)?(?!\S))*'
        __base_names_of_line: '(?m)^[ \t]*[^#\s]+[ \t]+([^#\n]*)'
        __base_old_names: "{{ (__base_old_text | regex_replace(__base_debian_names) | regex_findall(__base_names_of_line) | join(' ')).split() }}"
        __base_own_names: >-
          {{ [inventory_hostname, base_hostname, base_fqdn, ansible_facts['nodename'] | default('')] | select | map('split', '.') | map('first') | list }}
        __base_lost_names: >-
          {{ __base_old_names | difference(__base_lines_of_hosts | map(attribute='names') | flatten) | reject('match', 'localhost|ip6-')
             | reject('match', '(' ~ __base_own_names | map('regex_escape') | join('|') ~ ')([.]|$)') | sort }}

- name: Write /etc/hosts
  b2ct.cloud.template:
    src: etc/hosts.j2
    dest: /etc/hosts
    owner: root
    group: root
    mode: "0644"
    backup: true
  when: base_fqdn != '' or __base_lines_of_hosts | length > 0
