---
- name: Keep the datastores on their volume
  b2ct.cloud.datastore_folder:
    path: "{{ opennebula_node_datastore_folders | first }}"
    volume: "{{ opennebula_node_datastore_volume }}"
  register: __opennebula_node_link
  when: opennebula_node_datastore_volume | length > 0

- name: Check whether the role san protects a mount point here
  b2ct.cloud.stat:
    path: /etc/systemd/system/pacemaker.service.d/b2ct-mount-point.conf
  register: __opennebula_node_protected

- name: Inspect the folders of the datastores
  b2ct.cloud.stat:
    path: "{{ item }}"
    follow: true
  loop: "{{ ['/var/lib/one'] + opennebula_node_datastore_folders }}"
  register: __opennebula_node_folders

# A volume that was mounted before the package was installed belongs to root. The change is not recursive.
- name: Give oneadmin its home and the folders of the datastores
  b2ct.cloud.file:
    path: "{{ item.item }}"
    state: directory
    owner: oneadmin
    group: oneadmin
    mode: u+rwx
  loop: "{{ __opennebula_node_folders.results }}"
  loop_control:
    label: "{{ item.item }}"
  # The san role sets mode 0500 on a mount point, which must stay inaccessible while its file system is not mounted.
  when: item.stat.mode | default('') != '0500' or not __opennebula_node_protected.stat.exists

- name: Remove a former cache of images
  b2ct.cloud.file:
    path: "{{ opennebula_node_datastore_folders | first }}/.b2ct-cache"
    state: absent
  when: not opennebula_node_image_cache and opennebula_node_datastore_folders | length > 0

- name: Let VMs use the datastores under AppArmor
  b2ct.cloud.blockinfile:
    path: "{{ __opennebula_node_apparmor_file }}"
    create: true
    owner: root
    group: root
    mode: "0644"
    marker: "# {mark} b2ct: OpenNebula's datastores"
    # libvirt compiles a VM's profile when it starts the VM or changes its disks, so nothing needs a reload.
    block: |
      {% for folder in opennebula_node_datastore_folders + [__opennebula_node_link.target | default('')] | select | list %}
      "{{ folder }}/**" rwk,
      {% endfor %}
  when: __opennebula_node_apparmor_file | length > 0

- name: Let VMs use the datastores under SELinux
  ansible.builtin.include_tasks: selinux.yml
  when: __opennebula_node_selinux_packages | length > 0
