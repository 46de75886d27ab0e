---
# Neither the vendor nor a stratum-1 can be reached from the test containers: see tests/cvmfs/README.md.
- name: Create the test packages and repositories
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Build them
      ansible.builtin.command:
        argv: [python, -m, tests.cvmfs.build]
        chdir: "{{ lookup('ansible.builtin.env', 'MOLECULE_PROJECT_DIRECTORY') }}"
      changed_when: false
      register: build

- name: Serve them
  hosts: cache
  become: true
  vars:
    folder: "{{ hostvars['localhost'].build.stdout }}"
  tasks:
    - name: Copy the packages and repositories
      ansible.builtin.unarchive:
        src: "{{ folder }}/repo.tar"
        dest: /srv
        owner: root
        group: root

    - name: Copy the servers
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /usr/local/bin/{{ item | basename }}
        owner: root
        group: root
        mode: "0755"
      loop: [../../../tests/opennebula/files/https_server.py, stratum-one]

    - name: Start the servers
      ansible.builtin.command:
        argv: "{{ ['systemd-run', '--unit=' ~ item.unit, '--property=Restart=on-failure'] + item.command }}"
      loop:
        - unit: vendor
          command: [/usr/local/bin/https_server.py, /srv]
        - unit: cache
          command: [/usr/local/bin/stratum-one, "3128", /srv/repo, /run/asked]
      loop_control:
        label: "{{ item.unit }}"
      changed_when: true

- name: Add the servers to /etc/hosts and the trust store
  hosts: cvmfs
  become: true
  vars:
    folder: "{{ hostvars['localhost'].build.stdout }}"
  tasks:
    - name: Name the vendor's server
      ansible.builtin.lineinfile:
        path: /etc/hosts
        line: 10.89.0.31 packages.scenario.example.org
        unsafe_writes: true

    - name: Trust the server's authority
      ansible.builtin.copy:
        src: "{{ folder }}/ca.pem"
        dest: "{{ trust.file }}"
        owner: root
        group: root
        mode: "0644"
      vars: &trust
        trust: "{{ known[ansible_facts['os_family']] }}"
        known:
          Debian: {file: /usr/local/share/ca-certificates/packages.crt, command: [update-ca-certificates]}
          RedHat: {file: /etc/pki/ca-trust/source/anchors/packages.pem, command: [update-ca-trust, extract]}

    - name: Update the trust store
      ansible.builtin.command:
        argv: "{{ trust.command }}"
      vars: *trust
      changed_when: true

- name: Replace the automounter if the kernel has none
  hosts: cvmfs
  become: true
  gather_facts: false
  tasks:
    - name: Copy its stand-in, and the unit that starts it
      ansible.builtin.copy:
        src: "{{ item | basename }}"
        dest: "{{ item }}"
        owner: root
        group: root
        mode: preserve
      loop: [/usr/local/bin/automount, /etc/systemd/system/autofs.service]
      when: not test_has_autofs
