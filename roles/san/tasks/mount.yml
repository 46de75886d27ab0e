---
- name: Create and protect the mount point
  ansible.builtin.import_tasks: mount_point.yml

- name: Protect the mount point whenever Pacemaker starts
  b2ct.cloud.template:
    src: etc/systemd/system/pacemaker.service.d/b2ct-mount-point.conf.j2
    dest: /etc/systemd/system/pacemaker.service.d/b2ct-mount-point.conf
    owner: root
    group: root
    mode: "0644"
  notify: Reload systemd

- name: Read how Pacemaker mounts the file system now
  b2ct.cloud.query:
    argv: [cibadmin, --query, --scope, resources]
  register: __san_configured
  failed_when: __san_configured.rc != 0 and not ansible_check_mode
  when: inventory_hostname == __san_first

- name: Configure Pacemaker to mount the file system on all members
  b2ct.cloud.pacemaker_configuration:
    resources: "{{ __san_resources }}"
    orders: [{first: locks-clone, then: shared-clone, kind: Mandatory}]
    colocations: [{resource: shared-clone, with: locks-clone}]
    members: "{{ san_members }}"
    wait: "{{ san_start_timeout }}"
  when: inventory_hostname == __san_first

- name: Check that the shared file system covers the mount point
  b2ct.cloud.query:
    argv: [findmnt, --types, "{{ __san_type }}", --mountpoint, "{{ san_mount }}"]
  register: __san_covered
  # 1: it does not.
  failed_when: __san_covered.rc > 1
  when: inventory_hostname == __san_first

- name: Set the owner of the shared folder
  b2ct.cloud.file:
    path: "{{ san_mount }}"
    state: directory
    owner: "{{ san_owner }}"
    group: "{{ san_owner }}"
    mode: "0750"
  when: inventory_hostname == __san_first and __san_covered.rc == 0

# Runs on every member: one without this rule would reset the labels for all members when it relabels its files.
- name: Label the shared folder for VMs under SELinux
  b2ct.cloud.selinux:
    folders: "{{ {san_mount: 'virt_image_t'} }}"
