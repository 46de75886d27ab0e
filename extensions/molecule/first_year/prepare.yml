---
- name: Require a session
  ansible.builtin.import_playbook: ../shared/session.yml

- name: Prepare as for the first tutorial
  ansible.builtin.import_playbook: ../first_cloud/prepare.yml

- name: Let the containers restart
  hosts: control:hypervisor
  become: true
  gather_facts: false
  tasks:
    - name: Keep the script that each start needs
      ansible.builtin.copy:
        src: ../first_cloud/files/like-a-server
        dest: /usr/local/sbin/like-a-server
        owner: root
        group: root
        mode: "0755"

    - name: Set up restarts, host keys and an update
      ansible.builtin.script: can-restart
      changed_when: true

    - name: Restart the container
      ansible.builtin.command:
        argv: [podman, restart, --time=120, "{{ inventory_hostname }}"]
      changed_when: true
      delegate_to: localhost
      become: false

    - name: Wait until systemd has started everything
      ansible.builtin.command:
        argv: [podman, exec, "{{ inventory_hostname }}", systemctl, is-system-running, --wait]
      register: state
      until: state.stdout in ['running', 'degraded']
      retries: 60
      delay: 2
      changed_when: false
      failed_when: state.stdout != 'running'
      delegate_to: localhost
      become: false
