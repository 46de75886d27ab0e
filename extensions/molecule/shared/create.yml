---
# One container for each host of the scenario's inventory, as the installer leaves a node:
# on the service network with its address, with the admins' accounts, keys and sudo.
- name: Create the containers
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  vars:
    in_session: "{{ lookup('ansible.builtin.env', 'B2CT_SESSION') | length > 0 }}"
    first: "{{ hostvars[groups['all'] | first] }}"
    subnet: "{{ first.b2ct_networks[first.b2ct_service_network].ipv4 }}"
    # Of the host's variables: what a container needs besides.
    family: "{{ b2ct_release | regex_replace('-[0-9.]+$', '') }}"
    shape: "{{ {'almalinux': 'el', 'rocky': 'el', 'rhel': 'el', 'centos-stream': 'el'}[family] | default(family) }}"
    image_name: "{{ test_image if test_image is defined else shape ~ major }}"
    major: "{{ b2ct_release | regex_search('[0-9]+') }}"
    commands: "{{ test_commands | default([]) }}"
    # Debian's unit and EL's; a container must not set the host's clock.
    chronyd:
      chrony: '!/usr/sbin/chronyd -x -F 1'
      chronyd: /usr/sbin/chronyd -x -f /etc/chrony.conf -u chrony
  tasks:
    - name: Describe the container
      ansible.builtin.set_fact:
        test_container:
          name: "{{ inventory_hostname }}"
          hostname: "{{ base_hostname | default(inventory_hostname) }}"
          address: "{{ ansible_host }}"
          image: "{{ image_name }}"
          capabilities: "{{ test_capabilities | default([]) }}"
          options: "{{ test_options | default([]) }}"

    - name: Start all containers  # noqa: run-once[task] - the strategy is linear
      run_once: true
      delegate_to: localhost
      vars:
        request:
          subnet: "{{ subnet.subnet }}"
          gateway: "{{ subnet.gateway }}"
          containers: "{{ ansible_play_hosts | map('extract', hostvars, 'test_container') | list }}"
      block:
        - name: Check the engine, privileges, container names and subnet
          ansible.builtin.command:
            argv: ["{{ ansible_playbook_python }}", -m, tests.containers.steps, check]
            chdir: "{{ playbook_dir }}/../../.."
            stdin: "{{ request | to_json }}"
          register: requirements
          changed_when: false
          when: not in_session

        - name: Show the engine, privileges and images
          ansible.builtin.debug:
            msg: "{{ requirements.stdout_lines }}"
          when: not in_session

        - name: Create the images, the network and the containers
          ansible.builtin.command:
            argv: ["{{ ansible_playbook_python }}", -m, tests.containers.steps, create]
            chdir: "{{ playbook_dir }}/../../.."
            stdin: "{{ request | to_json }}"
          register: engine
          changed_when: true

    - name: Set up what the installer sets up
      vars:
        script: |
          set -eu
          # The container's systemd has only just begun.
          for _ in $(seq 300); do [ ! -S /run/systemd/private ] || break; sleep 0.1; done
          printf '127.0.0.1 localhost\n::1 localhost\n127.0.1.1 %s %s\n' \
              {{ b2ct_fqdn | default(inventory_hostname) }} {{ inventory_hostname }} >/etc/hosts
          # The engine may have left it as a mount point that only root can read.
          chmod 0644 /etc/hosts
          {% for admin in b2ct_admins %}
          useradd --create-home --shell /bin/bash {{ admin.name | quote }}
          install -d -m 0700 -o {{ admin.name | quote }} -g {{ admin.name | quote }} /home/{{ admin.name }}/.ssh
          printf '%s\n' {{ admin.ssh_keys | map('quote') | join(' ') }} >/home/{{ admin.name }}/.ssh/authorized_keys
          chown {{ admin.name | quote }}: /home/{{ admin.name }}/.ssh/authorized_keys
          chmod 0600 /home/{{ admin.name }}/.ssh/authorized_keys
          echo {{ (admin.name ~ ' ALL=(ALL) NOPASSWD: ALL') | quote }} >/etc/sudoers.d/b2ct-{{ admin.name | replace('.', '+') }}
          chmod 0440 /etc/sudoers.d/b2ct-{{ admin.name | replace('.', '+') }}
          {% endfor %}
          {% for unit, command in chronyd.items() %}
          mkdir -p /etc/systemd/system/{{ unit }}.service.d
          printf '[Unit]\nConditionCapability=\n[Service]\nExecStart=\nExecStart=%s\n' \
              {{ command | quote }} >/etc/systemd/system/{{ unit }}.service.d/container.conf
          {% endfor %}
          systemctl daemon-reload
          {% if not in_session %}
          # The image may be months old.
          if command -v apt-get >/dev/null; then apt-get -qq update </dev/null; fi
          {% endif %}
          {% for command in commands %}
          {{ command }}
          {% endfor %}
      ansible.builtin.command:
        argv: ["{{ engine.stdout }}", exec, --interactive, "{{ inventory_hostname }}", sh]
        stdin: "{{ script }}"
      changed_when: true
      delegate_to: localhost

    - name: Wait until systemd has started everything
      ansible.builtin.command:
        argv: ["{{ engine.stdout }}", exec, "{{ inventory_hostname }}", systemctl, is-system-running, --wait]
      register: state
      changed_when: false
      # "degraded" is left to the roles' checks; here it means that the container is up.
      failed_when: state.stdout not in ['running', 'degraded']
      delegate_to: localhost
