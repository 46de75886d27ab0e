---
# The keys are generated on the active node; accounts.yml copies them to the standby.
- name: Create a random key
  ansible.builtin.shell:
    cmd: >-
      umask 077 && od -An -N32 -tx1 /dev/urandom >{{ item }}.part && sed -i 'N; s/[[:space:]]//g' {{ item }}.part
      && chown oneadmin: {{ item }}.part && sync {{ item }}.part && mv {{ item }}.part {{ item }}
    creates: "{{ item }}"
  loop: [/var/lib/one/.one/b2ct_notes_key]
  when:
    - opennebula_frontend_active
    - __opennebula_frontend_installed.stat.exists
