---
- name: Install the program that manages uploads
  b2ct.cloud.node_program:
    name: uploads
    dest: /usr/local/sbin/b2ct-uploads

- name: Write the units that remove finished uploads
  b2ct.cloud.config_file:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-uploads.service, b2ct-uploads.timer]
  register: __opennebula_frontend_upload_units

- name: Create the folder of uploads whenever a web interface starts
  b2ct.cloud.config_file:
    src: etc/systemd/system/opennebula-uploads.conf.j2
    dest: /etc/systemd/system/{{ item.unit }}.service.d/b2ct-uploads.conf
    owner: root
    group: root
    mode: "0644"
  loop: "{{ __opennebula_frontend_web_interfaces }}"
  loop_control:
    label: "{{ item.unit }}"
  register: __opennebula_frontend_upload_drop_ins
  notify: Restart {{ item.unit }}

# The timer starts and stops with oned, so neither runs on the standby node of an HA pair.
- name: Enable the timer of uploads
  b2ct.cloud.systemd_service:
    name: b2ct-uploads.timer
    daemon_reload: "{{ __opennebula_frontend_upload_units is changed or __opennebula_frontend_upload_drop_ins is changed }}"
    enabled: true
  when: not (ansible_check_mode and __opennebula_frontend_upload_units is changed)

- name: Adapt the web interfaces
  ansible.builtin.import_tasks: web_interfaces.yml
