---
- name: Read the facts
  ansible.builtin.import_tasks: facts.yml

- name: Check the settings, and install the packages
  ansible.builtin.import_tasks: install.yml

- name: Check that the same node is active as before the installation
  ansible.builtin.import_tasks: not_moved.yml

- name: Copy missing package files to the replicated volume
  ansible.builtin.import_tasks: drivers.yml

- name: Refuse changes that would lose data
  ansible.builtin.import_tasks: protect.yml

- name: Keep the working configuration
  ansible.builtin.import_tasks: keep_config.yml

- name: Protect the ports and consoles of VMs
  ansible.builtin.import_tasks: vm_access.yml

- name: Guard the storage drivers
  ansible.builtin.import_tasks: storage_steps.yml

- name: Set oned's proxy
  ansible.builtin.import_tasks: proxy.yml

- name: Set up the guard between the services and oned
  ansible.builtin.import_tasks: guard.yml
  when: __opennebula_frontend_installed.stat.exists

- name: Configure oned
  ansible.builtin.import_tasks: oned.yml

- name: Set oneadmin's initial password
  ansible.builtin.import_tasks: password.yml

- name: Set up oneadmin's ssh
  ansible.builtin.import_tasks: ssh.yml

- name: Create the keys of b2ct's programs
  ansible.builtin.import_tasks: keys.yml

- name: Configure the other services
  ansible.builtin.import_tasks: services.yml

- name: Set up uploads and the web interface's buttons
  ansible.builtin.include_tasks: uploads.yml
  when: __opennebula_frontend_installed.stat.exists

- name: Start the services of the active node
  ansible.builtin.import_tasks: start.yml

- name: Change oneadmin's password
  ansible.builtin.import_tasks: password_change.yml
  when:
    - opennebula_frontend_active
    - __opennebula_frontend_installed.stat.exists

- name: Start the cleanup timer for uploads
  ansible.builtin.import_tasks: uploads_started.yml
  when: not ansible_check_mode

- name: Copy the service accounts to the standby node
  ansible.builtin.include_tasks: accounts.yml
  when: opennebula_frontend_failover_hosts | length > 0

- name: Set up the site's hooks
  ansible.builtin.include_tasks: hooks.yml
  when:
    - __opennebula_frontend_recovered_hosts | length > 0 or opennebula_frontend_workers
    - __opennebula_frontend_installed.stat.exists

- name: Set up the dispatcher of workers, or stop a former one
  ansible.builtin.include_tasks: "{{ opennebula_frontend_paced_workers | ternary('dispatcher.yml', 'former_dispatcher.yml') }}"
  when: __opennebula_frontend_installed.stat.exists

- name: Set up the hypervisors' caches of images
  ansible.builtin.include_tasks: image_cache.yml
  when: opennebula_frontend_image_cache_percent | int > 0 and __opennebula_frontend_installed.stat.exists

- name: Set the filter for PCI devices
  ansible.builtin.import_tasks: pci.yml

- name: Revoke fencing rights that are no longer needed
  ansible.builtin.import_tasks: former_fencing.yml

- name: Set up nginx as reverse proxy
  ansible.builtin.import_tasks: nginx.yml

- name: Check that all files have reached the replicated volume
  ansible.builtin.import_tasks: not_moved.yml
