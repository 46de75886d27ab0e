---
- name: Write the units
  b2ct.cloud.template:
    src: etc/systemd/system/b2ct-usage.{{ item.1 }}.j2
    dest: /etc/systemd/system/{{ item.0.timer | replace('timer', item.1) }}
    owner: root
    group: root
    mode: "0644"
  loop: "{{ __usage_jobs | selectattr('wanted') | product(['service', 'timer']) }}"
  loop_control:
    label: "{{ item.0.timer | replace('timer', item.1) }}"
  register: __usage_units

- name: Look for the timers that are installed
  b2ct.cloud.stat:
    path: /etc/systemd/system/{{ item.timer }}
  loop: "{{ __usage_jobs }}"
  loop_control:
    label: "{{ item.timer }}"
  register: __usage_timers

# The timers start and stop with oned, so none runs on a standby node.
- name: Let the wanted timers run together with oned, and stop the others
  b2ct.cloud.systemd_service:
    name: "{{ item.timer }}"
    daemon_reload: "{{ __usage_units is changed }}"
    enabled: "{{ item.wanted }}"
    state: "{{ (item.wanted and __usage_active) | ternary('started', 'stopped') }}"
  loop: "{{ __usage_timers.results | selectattr('stat.exists') | map(attribute='item') }}"
  loop_control:
    label: "{{ item.timer }}"
