---
- name: Create certificates and the archive
  hosts: localhost
  gather_facts: false
  vars:
    test_folder: "{{ lookup('ansible.builtin.env', 'MOLECULE_EPHEMERAL_DIRECTORY') }}/rocci"
  tasks:
    - name: Create the certificates
      ansible.builtin.command:
        argv: [python, "{{ playbook_dir }}/files/certificates.py", "{{ test_folder }}"]
        creates: "{{ test_folder }}"

    # Its programs are those of the container, which the unit's drop-in shows there.
    - name: Create the archive
      ansible.builtin.shell:
        cmd: >-
          mkdir -p root/usr root/tmp root/var/tmp root/proc root/sys root/dev root/run root/opt/rocci/server/tmp root/opt/rocci/server/log
          && install -D /dev/null root/opt/rocci/server/config/initializers/rack_attack.rb
          && ln -s usr/bin usr/lib usr/lib64 root
          && tar --create --gzip --owner=0 --group=0 --directory=root --file=system.tar.gz .
        chdir: "{{ test_folder }}"
        creates: system.tar.gz

    - name: Pack the mock of oned
      ansible.builtin.command:
        argv: [python, -m, zipfile, --create, "{{ test_folder }}/oned.zip", "{{ playbook_dir }}/../../../tests/support/doubles/oned"]
        creates: "{{ test_folder }}/oned.zip"

- name: Put the stand-in in the place of rOCCI-server
  hosts: all
  become: true
  tasks:
    - name: Create the folders
      ansible.builtin.file:
        path: "{{ item }}"
        state: directory
        owner: root
        group: root
        mode: "0755"
      loop:
        - /etc/b2ct/tls/opennebula
        - /etc/systemd/system/rocci.service.d
        - /usr/lib/one/ruby/opennebula

    - name: Show it the container's programs
      ansible.builtin.copy:
        content: |
          [Service]
          BindReadOnlyPaths=/usr
        dest: /etc/systemd/system/rocci.service.d/test.conf
        owner: root
        group: root
        mode: "0644"

    - name: Copy the certificates and the stand-in
      ansible.builtin.copy:
        src: "{{ item.src }}"
        dest: "{{ item.dest }}"
        owner: root
        group: root
        mode: "{{ item.mode }}"
      loop:
        - {src: "{{ test_folder }}/key.pem", dest: /etc/b2ct/tls/opennebula/key.pem, mode: "0600"}
        - {src: "{{ test_folder }}/fullchain.pem", dest: /etc/b2ct/tls/opennebula/fullchain.pem, mode: "0644"}
        - {src: "{{ test_folder }}/clients.pem", dest: /etc/b2ct/tls/clients.pem, mode: "0644"}
        - {src: puma, dest: /usr/bin/puma, mode: "0755"}
        - {src: "{{ test_folder }}/oned.zip", dest: /opt/oned.zip, mode: "0644"}
        - {src: oned.service, dest: /etc/systemd/system/oned.service, mode: "0644"}

    - name: Start the mock of oned
      ansible.builtin.systemd_service:
        name: oned.service
        state: started
