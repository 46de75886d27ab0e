---
- name: Install the hook that removes finished workers
  ansible.builtin.copy:
    content: "{{ lookup('ansible.builtin.file', 'finished_workers') | b2ct.cloud.with_oned_client }}\n"
    dest: /var/lib/one/remotes/hooks/b2ct/finished_workers
    owner: root
    group: oneadmin
    mode: "0750"
    validate: python3 -m py_compile %s

- name: Write the units that remove the workers that the hook has missed
  ansible.builtin.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-finished-workers.service, b2ct-finished-workers.timer]
  register: __opennebula_frontend_units

# oned starts and stops the timer: on the standby machine of a pair, neither runs.
- name: Start the timer together with oned
  ansible.builtin.systemd_service:
    name: b2ct-finished-workers.timer
    daemon_reload: "{{ __opennebula_frontend_units is changed }}"
    enabled: true
    state: "{{ opennebula_frontend_active | ternary('started', 'stopped') }}"
  when: not (ansible_check_mode and __opennebula_frontend_units is changed)
