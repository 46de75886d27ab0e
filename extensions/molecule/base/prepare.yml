---
- name: Leave an admin and a service that the site no longer has
  hosts: all:!outside
  become: true
  gather_facts: false
  tasks:
    - name: Make the admin bob as an installer does, an account that is not b2ct's, and a running service
      ansible.builtin.shell:
        cmd: |
          set -eu
          for name in bob eve; do
              useradd --create-home --password '$6$salt$hash' --groups "$(grep -q ^%wheel /etc/sudoers && echo wheel || echo sudo)" $name
              install -d -m 0700 -o $name /home/$name/.ssh
              install -m 0600 -o $name /home/ada/.ssh/authorized_keys /home/$name/.ssh/
          done
          echo 'bob ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/b2ct-bob
          chmod 0440 /etc/sudoers.d/b2ct-bob
          for name in bob eve; do systemd-run --unit "shell-of-$name" --uid $name sleep infinity; done
          mkdir /etc/systemd/system/squid.service.d
          touch /etc/systemd/system/squid.service.d/b2ct.conf
          printf '[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n' >/etc/systemd/system/squid.service
          systemctl enable --now squid.service
        creates: /home/bob
