---
# With SBD, this runs before the role cluster.
- name: Enable the repository of GFS2
  ansible.builtin.include_role:
    name: b2ct.cloud.dnf_repositories
  vars:
    dnf_repositories_enabled: "{{ __san_repositories }}"
  when: san_driver == 'gfs2' and __san_repositories | length > 0

- name: Install multipath, iSCSI and GFS2 where needed
  b2ct.cloud.package:
    name: >-
      {{ __san_packages + (__san_multipath_packages if __san_multipath else [])
         + (__san_iscsi_packages if san_transport == 'iscsi' else []) + (__san_gfs2_packages if san_driver == 'gfs2' else []) }}
    state: present
  register: __san_installed

# LVM's hints list the disks that belong to volume groups, and miss changes that another member makes on a shared disk.
- name: Switch LVM's hints off
  ansible.builtin.lineinfile:
    path: /etc/lvm/lvm.conf
    regexp: '^\s*#?\s*hints\s*='
    line: "\thints = \"none\""
    insertafter: '^\s*devices\s*\{'
    owner: root
    group: root
    mode: "0644"

- name: Switch LVM's lock daemon on
  ansible.builtin.lineinfile:
    path: /etc/lvm/lvm.conf
    regexp: '^\s*#?\s*use_lvmlockd\s*='
    line: "\tuse_lvmlockd = 1"
    insertafter: '^\s*global\s*\{'
    owner: root
    group: root
    mode: "0644"
  when: san_driver == 'gfs2'

- name: Create the folder of Pacemaker's systemd drop-in
  b2ct.cloud.file:
    path: /etc/systemd/system/pacemaker.service.d
    state: directory
    owner: root
    group: root
    mode: "0755"
  when: san_driver == 'gfs2'

- name: Order the services at boot and shutdown
  b2ct.cloud.template:
    src: etc/systemd/system/pacemaker.service.d/b2ct-san.conf.j2
    dest: /etc/systemd/system/pacemaker.service.d/b2ct-san.conf
    owner: root
    group: root
    mode: "0644"
  when: san_driver == 'gfs2'
  notify: Reload systemd
