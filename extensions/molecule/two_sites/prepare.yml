---
- name: Prepare as for the first tutorial
  ansible.builtin.import_playbook: ../first_cloud/prepare.yml

- name: Stand in for the kernel's WireGuard and NFS server
  hosts: hypervisor
  become: true
  gather_facts: false
  tasks:
    - name: Install the programs
      ansible.builtin.apt:
        name: "{{ ['wireguard-go'] + (['nfs-ganesha-vfs', 'nfs-ganesha'] if 'control' in group_names else []) }}"
        install_recommends: false
        update_cache: true
