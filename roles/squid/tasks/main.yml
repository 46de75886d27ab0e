---
- name: Load the variables of this system
  ansible.builtin.import_tasks: facts.yml

- name: Check the settings
  ansible.builtin.import_tasks: validate.yml

- name: Size the cache
  ansible.builtin.import_tasks: size.yml

# The handlers put it back if squid does not start with the new one.
- name: Keep the configuration that squid runs with
  ansible.builtin.command:
    argv:
      - python3
      - -I
      - "-"
      - keep
      - "{{ __squid_chosen.service }}={{ __squid_chosen.configuration }},/etc/systemd/system/{{ __squid_chosen.service }}.service.d/b2ct.conf"
    stdin: "{{ lookup('b2ct.cloud.node_script', 'kept_config') }}"
  changed_when: false  # the copy lasts only until the restart
  when: not ansible_check_mode

- name: Install and configure squid
  ansible.builtin.import_tasks: configure.yml

- name: Start squid
  ansible.builtin.import_tasks: run.yml
