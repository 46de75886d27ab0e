---
# With --limit the facts of the other machines are not gathered yet.
- name: Gather the machines' host keys
  b2ct.cloud.peer:
    gather_subset: ["!all", "!min", ssh_pub_keys]
  delegate_to: "{{ item }}"
  delegate_facts: true
  loop: "{{ known_hosts_peers }}"
  when: hostvars[item].ansible_facts.ssh_host_key_ed25519_public is not defined
  register: __known_hosts_asked

- name: Read the known keys of the machines that do not answer
  ansible.builtin.command:
    argv: [sed, -n, "/{{ __known_hosts_marker }}/,/{{ __known_hosts_marker }}/p", /etc/ssh/ssh_known_hosts]
  register: __known_hosts_before
  changed_when: false
  check_mode: false
  # 2: there is no such file yet.
  failed_when: __known_hosts_before.rc not in [0, 2]
  when: __known_hosts_silent | length > 0

- name: Add the machines' host keys to known_hosts
  ansible.builtin.blockinfile:
    path: /etc/ssh/ssh_known_hosts
    create: true
    owner: root
    group: root
    mode: "0644"
    marker: "# {mark} {{ __known_hosts_marker }}"
    block: |
      {% for peer in known_hosts_peers %}
      {% if peer in __known_hosts_silent %}
      {% for line in __known_hosts_before.stdout_lines | select('match', peer | regex_escape ~ '[, ]') %}
      {{ line }}
      {% endfor %}
      {% else %}
      {% set names = [peer, hostvars[peer].b2ct_fqdn | default(''), hostvars[peer].ansible_host | default('')] | select | unique %}
      {% for short, long in __known_hosts_types.items() %}
      {% set key = hostvars[peer].ansible_facts['ssh_host_key_' ~ short ~ '_public'] | default('') %}
      {% if key %}
      {{ names | join(',') }} {{ hostvars[peer].ansible_facts['ssh_host_key_' ~ short ~ '_public_keytype'] | default(long) }} {{ key }}
      {% endif %}
      {% endfor %}
      {% endif %}
      {% endfor %}
