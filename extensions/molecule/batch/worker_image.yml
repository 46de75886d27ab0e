---
- name: Require a session
  ansible.builtin.import_playbook: ../shared/session.yml

- name: Build the image of the workers
  hosts: localhost
  gather_facts: false
  vars:
    image: "{{ lookup('ansible.builtin.env', 'B2CT_IMAGE_' ~ (hostvars[groups['batch'] | first].b2ct_release | replace('-', ''))) }}"
    # As b2ct image build --worker does; in a container, the time since the start is the host's.
    script: |
      set -eu
      apt-get -q update
      apt-get -q -y --no-install-recommends install cloud-init munge slurmd
      rm /etc/munge/munge.key
      printf 'datasource_list: [OpenNebula, None]\nnetwork: {config: disabled}\nlocale: false\n' >/etc/cloud/cloud.cfg.d/90_b2ct.cfg
      mkdir -p /etc/systemd/system/slurmd.service.d
      printf '[Service]\nType=simple\nExecStart=\nExecStart=/usr/sbin/slurmd -D -s -b $SLURMD_OPTIONS\n' >/etc/systemd/system/slurmd.service.d/container.conf
  tasks:
    - name: Install the packages in a container
      ansible.builtin.command:
        argv:
          - podman
          - run
          - --interactive
          - --label=b2ct.session={{ lookup('ansible.builtin.env', 'B2CT_SESSION') }}
          - --pull=never
          - --name=worker
          - --network=service
          - --env=DEBIAN_FRONTEND=noninteractive
          - "{{ image }}"
          - sh
        stdin: "{{ script }}"
      changed_when: true

    - name: Make an image of it
      ansible.builtin.command:
        argv: "{{ item }}"
      loop:
        - [podman, commit, --change, CMD /sbin/init, worker, localhost/worker]
        - [podman, rm, worker]
      changed_when: true
