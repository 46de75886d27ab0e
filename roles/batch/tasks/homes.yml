---
- name: Create the folder of exports
  b2ct.cloud.file:
    path: /etc/exports.d
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Export the home directories to the workers
  b2ct.cloud.template:
    src: etc/exports.d/b2ct-batch.exports.j2
    dest: /etc/exports.d/b2ct-batch.exports
    owner: root
    group: root
    mode: "0644"
  notify: Export the homes

- name: Start the NFS server with the system
  b2ct.cloud.systemd_service:
    name: nfs-server
    enabled: true
    state: started
  when: not (ansible_check_mode and __batch_installed is changed)
