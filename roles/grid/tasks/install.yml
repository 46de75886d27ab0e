---
- name: Create the directories
  b2ct.cloud.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: root
    mode: "0755"
  loop:
    - /etc/b2ct/grid
    - /etc/grid-security/certificates
    - /etc/systemd/system/arc-arex.service.d
    - /etc/systemd/system/arc-arex-ws.service.d
    - /var/spool/arc/jobstatus

# Otherwise each installation and upgrade adds a CA that other grid software trusts, and overrides arc.conf with it.
- name: Keep the package from creating a test CA
  ansible.builtin.copy:
    content: "While this file exists, the package nordugrid-arc-arex creates no test CA.\n"
    dest: /etc/grid-security/testCA-hostcert.pem
    force: false
    owner: root
    group: root
    mode: "0644"

- name: Install ARC
  b2ct.cloud.package:
    name: [nordugrid-arc-arex, acl, curl, iproute2, nginx, python3-jwt]
  register: __grid_installed

- name: Remove the test CA of an earlier installation from the configuration
  b2ct.cloud.file:
    path: /etc/arc.conf.d/{{ item }}
    state: absent
  loop: [00-testCA-hostcert.conf, 10-testCA-access.conf]
  notify: Restart ARC
