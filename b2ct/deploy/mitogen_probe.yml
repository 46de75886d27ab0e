---
# A read-only playbook that must pass on every host before a run relies on Mitogen. Mitogen cannot
# respawn a module in another Python, which apt and dnf do if their library is missing.
# mitogen.py fills in the hosts.
- name: Try Mitogen
  hosts: HOSTS
  become: true
  gather_subset: [min]
  tasks:
    - name: Find the library of the package manager
      ansible.builtin.command:
        argv:
          - "{{ ansible_facts.python.executable }}"
          - -c
          - >-
            import importlib.util as i, sys;
            any(map(i.find_spec, ["apt", "dnf"])) or sys.exit(sys.executable + " lacks apt and dnf")
      changed_when: false
      check_mode: false
