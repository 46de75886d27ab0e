---
- name: Require the package opennebula
  ansible.builtin.wait_for:
    path: /etc/one/oned.conf
    timeout: 3
    msg: The package opennebula is not installed. Run the role opennebula_frontend first.
  when: jail_check | length > 0 and not ansible_check_mode

- name: Set up the filter
  ansible.builtin.include_tasks: gate.yml
  when: jail_hypervisor

# The front-end's copy goes to new hypervisors, and to all with onehost sync.
- name: Find the hooks of the network drivers
  b2ct.cloud.query:
    argv: "{{ ['sh', '-c', 'for one; do test ! -d $one/pre.d || echo $one/pre.d; done', 'sh'] + __jail_folders }}"
  register: __jail_hooks

- name: Add the hook that blocks a VM's NICs
  b2ct.cloud.copy:
    src: hook.sh
    dest: "{{ item }}/b2ct-jail"
    owner: oneadmin
    group: oneadmin
    mode: "0750"
  loop: "{{ __jail_hooks.stdout_lines }}"

- name: Install what the check needs
  b2ct.cloud.package:
    name: "{{ jail_packages }}"
    state: present
  when: jail_packages | length > 0

- name: Set up the program that runs the check
  ansible.builtin.include_role:
    name: b2ct.cloud.companion
  vars:
    companion_name: jail
    companion_title: Free the virtual machines that pass the check
    companion_secure_logging: "{{ jail_secure_logging }}"
    # One expression: before ansible-core 2.19, a number in a template of its own becomes a string.
    companion_settings: >-
      {{ {
        'bridges': jail_bridges,
        'networks': jail_networks,
        'nat_bridge': jail_nat_bridge,
        'check': jail_check,
        'check_minutes': jail_check_minutes | int,
        'off_days': jail_off_days | int,
        'mirrors': jail_mirrors,
        'name_servers': jail_name_servers,
        'routers': jail_routers,
        'scanners': jail_scanners,
        'mail': jail_mail,
        'mail_password': jail_mail_password | string,
      } }}
  when: jail_check | length > 0
