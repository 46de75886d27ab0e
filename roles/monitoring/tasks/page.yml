---
- name: Create the web server's folder
  b2ct.cloud.file:
    path: "{{ monitoring_page_folder | dirname }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Create the folder of the status page
  b2ct.cloud.file:
    path: "{{ monitoring_page_folder }}"
    state: directory
    owner: "{{ __monitoring_user }}"
    group: "{{ __monitoring_user }}"
    mode: "0755"
  when: __monitoring_promtool.stat.exists or not ansible_check_mode

- name: Allow nginx in SELinux to listen on the port and to read the page
  b2ct.cloud.selinux:
    ports: "{{ {monitoring_page_port | string: 'http_port_t'} }}"
    folders: "{{ {monitoring_page_folder: 'httpd_sys_content_t'} }}"

- name: Install the program that writes the status page
  b2ct.cloud.node_program:
    name: status
    dest: /usr/local/sbin/b2ct-status
    interpreter: "{{ __monitoring_python }}"

- name: Write the units of the status page
  b2ct.cloud.template:
    src: etc/systemd/system/{{ item }}.j2
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [b2ct-status.service, b2ct-status.timer]
  register: __monitoring_page_units
  notify: Reload systemd

- name: Reload systemd for the page's units now
  ansible.builtin.meta: flush_handlers

- name: Write the status page every minute
  b2ct.cloud.systemd_service:
    name: b2ct-status.timer
    enabled: true
    state: started
  when: not (ansible_check_mode and __monitoring_page_units.changed)

- name: Check whether nginx is installed
  b2ct.cloud.stat:
    path: /etc/nginx/conf.d
  register: __monitoring_nginx

- name: Configure nginx for the status page
  b2ct.cloud.template:
    src: etc/nginx/conf.d/b2ct-status.conf.j2
    dest: "{{ __monitoring_snippet }}"
    owner: root
    group: root
    mode: "0644"
    validate: "{{ __monitoring_snippet | b2ct.cloud.validation_for }}"
  when: __monitoring_nginx.stat.exists or not ansible_check_mode
  notify:
    - Check nginx's configuration
    - Reload nginx for the status page

- name: Let nginx start at boot before the page's address is up
  b2ct.cloud.template:
    src: etc/sysctl.d/65-b2ct-status.conf.j2
    dest: /etc/sysctl.d/65-b2ct-status.conf
    owner: root
    group: root
    mode: "0644"

- name: Start nginx and enable it at boot
  b2ct.cloud.systemd_service:
    name: nginx
    enabled: true
    state: started
  when: __monitoring_nginx.stat.exists or not ansible_check_mode

# The timer may have written a page while the program did not know the password yet.
- name: Write the status page now
  b2ct.cloud.systemd_service:
    name: b2ct-status.service
    state: started
  failed_when: false  # Prometheus may still be starting; the timer tries again
  when:
    - __monitoring_passwords is changed
    - not ansible_check_mode
