---
- name: Play the distant server and its clients
  hosts: node1
  become: true
  tasks:
    - name: Write the server and the client
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: "/usr/local/bin/{{ item }}"
        owner: root
        group: root
        mode: "0755"
      loop: [stratum-one, fetch]

    - name: Create a service for the server
      ansible.builtin.copy:
        content: |
          [Service]
          ExecStart=/usr/local/bin/stratum-one 8000 /run/asked
          [Install]
          WantedBy=multi-user.target
        dest: /etc/systemd/system/stratum-one.service
        owner: root
        group: root
        mode: "0644"

    - name: Start the server
      ansible.builtin.systemd_service:
        name: stratum-one
        enabled: true
        state: started
        daemon_reload: true

    - name: Add an address outside of the client networks to the client
      ansible.builtin.command:
        argv: [ip, address, add, 192.0.2.66/32, dev, eth0]
      changed_when: true

- name: Add the server to /etc/hosts of the caches
  hosts: cache
  become: true
  tasks:
    - name: Name the server
      ansible.builtin.lineinfile:
        path: /etc/hosts
        line: 10.189.0.21 stratum-one.example.org elsewhere.example.org a.openhtc.example.org packages.example.org images.example.org
        unsafe_writes: true

    - name: Find the way back to the stranger
      ansible.builtin.command:
        argv: [ip, route, add, 192.0.2.66/32, via, 10.189.0.21]
      changed_when: true
