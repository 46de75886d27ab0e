---
# One container for each host of the scenario's inventory, as the installer leaves a machine:
# on the service network with its address, with the admins' accounts, keys and sudo.
- name: Require a session
  ansible.builtin.import_playbook: session.yml

- name: Create the network
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Create the scenario's network
      vars:
        first: "{{ hostvars[groups['all'] | first] }}"
        subnet: "{{ first.b2ct_networks[first.b2ct_service_network].ipv4 }}"
      ansible.builtin.command:
        argv:
          - podman
          - network
          - create
          - --label=b2ct.session={{ lookup('ansible.builtin.env', 'B2CT_SESSION') }}
          - --subnet={{ subnet.subnet }}
          - --gateway={{ subnet.gateway }}
          - service
      changed_when: true

- name: Create the containers
  hosts: all
  gather_facts: false
  vars:
    # Of the host's variables: what a container needs besides.
    family: "{{ b2ct_release | regex_replace('-[0-9.]+$', '') }}"
    shape: "{{ {'almalinux': 'el', 'rocky': 'el', 'rhel': 'el', 'centos-stream': 'el'}[family] | default(family) }}"
    image_name: "{{ test_image if test_image is defined else shape ~ major }}"
    major: "{{ b2ct_release | regex_search('[0-9]+') }}"
    # A play's variables would hide those of the host: these have other names.
    options: "{{ test_options | default([]) }}"
    capabilities: "{{ test_capabilities | default([]) }}"
    commands: "{{ test_commands | default([]) }}"
    # Debian's unit and EL's; a container must not set the host's clock.
    chronyd:
      chrony: '!/usr/sbin/chronyd -x -F 1'
      chronyd: /usr/sbin/chronyd -x -f /etc/chrony.conf -u chrony
  tasks:
    - name: Start the container
      ansible.builtin.command:
        argv: "{{ start + caps + options + [image, 'sh', '-c', init] }}"
      vars:
        image: "{{ lookup('ansible.builtin.env', 'B2CT_IMAGE_' ~ image_name, default=undef('no image ' ~ image_name)) }}"
        caps: "{{ ['AUDIT_WRITE', 'DAC_READ_SEARCH', 'NET_ADMIN', 'NET_RAW'] | union(capabilities) | map('regex_replace', '^', '--cap-add=') }}"
        # On a host with both versions of control groups, a systemd with SYS_ADMIN mounts version 2, in which podman
        # has made no group for it. The containers would share their units' groups, and remove each other's.
        init: |
          group=$(sed -n 's/.*:name=systemd://p' /proc/self/cgroup)
          if [ -n "$group" ] && mount -t cgroup2 none /mnt 2>/dev/null; then
            mkdir -p "/mnt$group" && echo 1 >"/mnt$group/cgroup.procs"
            umount /mnt
          fi
          exec /sbin/init
        start:
          - podman
          - run
          - --detach
          - --label=b2ct.session={{ lookup('ansible.builtin.env', 'B2CT_SESSION') }}
          - --name={{ inventory_hostname }}
          - --hostname={{ base_hostname | default(inventory_hostname) }}
          - --systemd=always
          - --pull=never
          - --network=service:ip={{ ansible_host }}
          - --no-hosts
          - --volume={{ lookup('ansible.builtin.env', 'B2CT_EL_REPOSITORY') }}:/srv/el-repository:ro
      changed_when: true
      delegate_to: localhost

    - name: Set up what the installer sets up
      vars:
        script: |
          set -eu
          # The container's systemd has only just begun.
          for _ in $(seq 300); do [ ! -S /run/systemd/private ] || break; sleep 0.1; done
          printf '127.0.0.1 localhost\n::1 localhost\n127.0.1.1 %s %s\n' \
              {{ b2ct_fqdn | default(inventory_hostname) }} {{ inventory_hostname }} >/etc/hosts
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
          {% for command in commands %}
          {{ command }}
          {% endfor %}
      ansible.builtin.command:
        argv: [podman, exec, --interactive, "{{ inventory_hostname }}", sh]
        stdin: "{{ script }}"
      changed_when: true
      delegate_to: localhost

    - name: Wait until systemd has started everything
      ansible.builtin.command:
        argv: [podman, exec, "{{ inventory_hostname }}", systemctl, is-system-running, --wait]
      register: state
      changed_when: false
      # "degraded" is for the roles' checks to judge; here the machine is up.
      failed_when: state.stdout not in ['running', 'degraded']
      delegate_to: localhost
