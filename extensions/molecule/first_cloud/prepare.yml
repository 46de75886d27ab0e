---
- name: Serve the packages
  ansible.builtin.import_playbook: ../opennebula/prepare.yml

- name: Make the containers like servers
  hosts: control:hypervisor
  become: true
  gather_facts: false
  tasks:
    - name: Hide the limits of a container
      ansible.builtin.script: like-a-server
      changed_when: true

    # The host may reach Debian's mirror through a proxy with an authority of its own.
    - name: Trust the authorities that the host trusts
      ansible.builtin.copy:
        src: /usr/local/share/ca-certificates/
        dest: /usr/local/share/ca-certificates/
        owner: root
        group: root
        mode: "0644"

    - name: Update the trust store
      ansible.builtin.command:
        argv: [update-ca-certificates]
      changed_when: true

- name: Let the hypervisor emulate
  hosts: hypervisor
  become: true
  gather_facts: false
  tasks:
    - name: Let the package install virsh under another name
      ansible.builtin.command:
        argv: [dpkg-divert, --no-rename, /usr/bin/virsh]
      changed_when: true

    - name: Put a filter before virsh
      ansible.builtin.copy:
        src: virsh
        dest: /usr/bin/virsh
        owner: root
        group: root
        mode: "0755"

    - name: Create the folder for settings of libvirtd's unit
      ansible.builtin.file:
        path: /etc/systemd/system/libvirtd.service.d
        state: directory
        owner: root
        group: root
        mode: "0755"

    # qemu.conf comes with the package.
    - name: Switch off what libvirt cannot do in a container
      ansible.builtin.copy:
        content: |
          [Service]
          ExecStartPre=/bin/sh -c 'grep -q ^namespaces $$0 || printf "%%s\\n" "$$@" >>$$0' /etc/libvirt/qemu.conf \
              'cgroup_controllers = []' 'namespaces = []' 'security_driver = "none"' 'remember_owner = 0'
        dest: /etc/systemd/system/libvirtd.service.d/container.conf
        owner: root
        group: root
        mode: "0644"
