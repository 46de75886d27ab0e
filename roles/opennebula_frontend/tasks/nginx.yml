---
- name: Install nginx
  b2ct.cloud.package:
    name: nginx
    state: present

- name: Check whether nginx is installed
  b2ct.cloud.stat:
    path: /etc/nginx/conf.d
  register: __opennebula_frontend_nginx

# The distributions' default file defines another server on port 80.
- name: Write nginx's configuration
  b2ct.cloud.template:
    src: etc/nginx/nginx.conf.j2
    dest: /etc/nginx/nginx.conf
    owner: root
    group: root
    mode: "0644"
    validate: nginx -t -q -c %s
  when: __opennebula_frontend_nginx.stat.exists
  notify:
    - Check nginx's configuration
    - Reload nginx

- name: Write nginx's servers for OpenNebula
  b2ct.cloud.template:
    src: etc/nginx/conf.d/b2ct-opennebula.conf.j2
    dest: /etc/nginx/conf.d/b2ct-opennebula.conf
    owner: root
    group: root
    mode: "0644"
    validate: "{{ '/etc/nginx/conf.d/b2ct-opennebula.conf' | b2ct.cloud.validation_for }}"
  when: __opennebula_frontend_nginx.stat.exists
  notify:
    - Check nginx's configuration
    - Reload nginx

# Otherwise an enforcing SELinux blocks nginx's connections to its backends.
- name: Allow nginx in SELinux to connect to its backends
  b2ct.cloud.selinux:
    booleans: [httpd_can_network_connect]

- name: Start nginx
  b2ct.cloud.systemd_service:
    name: nginx
    enabled: true
    state: started
  when: __opennebula_frontend_nginx.stat.exists
