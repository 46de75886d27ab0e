---
# With --limit the facts of the other nodes are not gathered yet. Without site.yml, the facts also tell the FQDN,
# which the role base may just have changed.
- name: Gather the nodes' host keys
  b2ct.cloud.peer:
    gather_subset: "{{ ['!all', '!min', 'ssh_pub_keys'] + ([] if hostvars[item].b2ct_fqdn | default('') else ['platform']) }}"
  delegate_to: "{{ item }}"
  delegate_facts: true
  loop: "{{ __known_hosts_new }}"
  when: hostvars[item].ansible_facts.ssh_host_key_ed25519_public is not defined or not hostvars[item].b2ct_fqdn | default('')
  register: __known_hosts_asked

# An unreachable node gets the value none instead of a list of lines.
- name: Build the nodes' known_hosts lines
  ansible.builtin.set_fact:
    __known_hosts_lines: >-
      {%- set lines_by_host = dict(__known_hosts_found) -%}
      {%- for result in __known_hosts_asked.results -%}
      {%- set peer, lines = hostvars[result.item], [] -%}
      {%- set fqdn = peer.b2ct_fqdn | default('') or peer.ansible_facts.fqdn | default('') | regex_search('^(?!localhost)[A-Za-z0-9.-]+$') -%}
      {%- set names = [result.item, fqdn, peer.ansible_host | default('')] | select | unique | join(',') -%}
      {%- for fact_type, key_type in __known_hosts_types.items() if peer.ansible_facts['ssh_host_key_' ~ fact_type ~ '_public'] | default('') -%}
      {%- set key = 'ssh_host_key_' ~ fact_type ~ '_public' -%}
      {%- set _ = lines.append([names, peer.ansible_facts[key ~ '_keytype'] | default(key_type), peer.ansible_facts[key]] | join(' ')) -%}
      {%- endfor -%}
      {%- set _ = lines_by_host.update({result.item: lines if result.answers | default(true) else none}) -%}
      {%- endfor -%}
      {{ lines_by_host }}
