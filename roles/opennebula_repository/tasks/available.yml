---
- name: Look for OpenNebula's packages
  ansible.builtin.command:
    argv:
      - sh
      - -c
      # dnf fails if any repository is unreachable, even for an installed package.
      - "{{ 'apt-cache show $0' if ansible_facts['pkg_mgr'] == 'apt' else 'rpm -q $0 || dnf -qy info $0' }}"
      - opennebula-common
  register: __opennebula_repository_available
  changed_when: false
  failed_when: false

- name: Refuse to go on without OpenNebula's packages
  ansible.builtin.fail:
    msg: >-
      No repository has the package opennebula-common. Set opennebula_frontend_repository on a front-end,
      or opennebula_node_repository on a KVM host, to a URL such as https://downloads.opennebula.io/repo/7.4/Debian/13
  when: __opennebula_repository_available.rc != 0
