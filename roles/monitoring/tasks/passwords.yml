---
# Loopback is no protection: the front-end downloads any address that a user gives for an image.
- name: Make the passwords of Prometheus and Alertmanager
  b2ct.cloud.web_password:
    path: "{{ __monitoring_configuration }}/{{ item }}.password"
    group: "{{ __monitoring_user }}"
  loop: [prometheus, alertmanager]
  register: __monitoring_passwords

# Both read these files again for each request.
- name: Let Prometheus and Alertmanager ask for their passwords
  b2ct.cloud.template:
    src: etc/b2ct/prometheus/web.yml.j2
    dest: "{{ __monitoring_configuration }}/{{ item.item }}-web.yml"
    owner: root
    group: "{{ __monitoring_user }}"
    mode: "0640"
    validate: promtool check web-config %s
  loop: "{{ __monitoring_passwords.results }}"
  loop_control:
    label: "{{ item.item }}"
  diff: false

- name: Tell amtool where the password is
  b2ct.cloud.template:
    src: etc/b2ct/prometheus/amtool.yml.j2
    dest: "{{ __monitoring_configuration }}/amtool.yml"
    owner: root
    group: root
    mode: "0644"
