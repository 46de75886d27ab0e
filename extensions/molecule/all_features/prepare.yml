---
- name: Prepare nodes that can restart
  ansible.builtin.import_playbook: ../first_year/prepare.yml

- name: Do without the kernel's WireGuard and NFS server
  hosts: control
  become: true
  gather_facts: false
  tasks:
    - name: Install wireguard-go
      ansible.builtin.apt:
        name: wireguard-go
        install_recommends: false

    - name: Mask the mounts of the NFS server
      ansible.builtin.file:
        src: /dev/null
        dest: /etc/systemd/system/{{ item }}.mount
        state: link
      loop: [proc-fs-nfsd, run-rpc_pipefs, var-lib-nfs-rpc_pipefs]

- name: Set up the outside parties
  ansible.builtin.import_playbook: organisation.yml

- name: Prepare for APEL
  ansible.builtin.import_playbook: ../grid_cloud/apel.yml
