---
- name: Install the web server
  b2ct.cloud.package:
    name: "{{ __wpad_packages }}"
    state: present

- name: Create the web server's folder
  b2ct.cloud.file:
    path: "{{ wpad_folder }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Write wpad.dat
  b2ct.cloud.template:
    src: srv/b2ct/www/wpad.dat.j2
    dest: "{{ wpad_folder }}/wpad.dat"
    owner: root
    group: root
    mode: "0644"

- name: Check whether nginx is installed
  b2ct.cloud.stat:
    path: /etc/nginx/conf.d
  register: __wpad_nginx

- name: Configure nginx for wpad.dat
  b2ct.cloud.template:
    src: etc/nginx/conf.d/b2ct-wpad.conf.j2
    dest: "{{ __wpad_snippet }}"
    owner: root
    group: root
    mode: "0644"
    validate: "{{ __wpad_snippet | b2ct.cloud.validation_for }}"
  when: __wpad_nginx.stat.exists or not ansible_check_mode
  notify:
    - Check nginx's configuration
    - Reload nginx for wpad.dat

- name: Start nginx and enable it at boot
  b2ct.cloud.systemd_service:
    name: nginx
    enabled: true
    state: started
  when: __wpad_nginx.stat.exists or not ansible_check_mode
