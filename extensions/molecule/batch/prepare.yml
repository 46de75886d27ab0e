---
- name: Require a session
  ansible.builtin.import_playbook: ../shared/session.yml

- name: Build the image of the workers
  ansible.builtin.import_playbook: worker_image.yml

- name: Start the test double of oned
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Start the cloud
      ansible.builtin.command:
        argv: [setsid, --fork, python, -m, tests.containers.container_vms]
        chdir: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
      changed_when: true

# The double of oned runs beside the containers, because it starts some.
- name: Let oned answer on the front-end
  hosts: control
  become: true
  tasks:
    - name: Forward its port
      ansible.builtin.command:
        argv:
          - systemd-run
          - --unit=oned
          - --socket-property=ListenStream=127.0.0.1:2633
          - /lib/systemd/systemd-socket-proxyd
          - 10.89.0.1:2633
      changed_when: true

    - name: Write the login
      ansible.builtin.copy:
        content: "{{ lookup('ansible.builtin.file', lookup('ansible.builtin.env', 'B2CT_SESSION_FOLDER') ~ '/cloud/one_auth') }}\n"
        dest: /root/one_auth
        owner: root
        group: root
        mode: "0600"
