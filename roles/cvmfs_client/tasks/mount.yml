---
# The vendor's «cvmfs_config setup» writes the same settings, but cannot show them in check mode.
- name: Configure autofs to mount the repositories
  b2ct.cloud.config_file:
    src: etc/auto.master.d/cvmfs.autofs.j2
    dest: /etc/auto.master.d/cvmfs.autofs
    owner: root
    group: root
    mode: "0644"
  when: __cvmfs_client_installed.stat.exists
  notify: Restart autofs

- name: Start autofs and enable it at boot
  b2ct.cloud.systemd_service:
    name: autofs
    enabled: true
    state: started
  when: __cvmfs_client_installed.stat.exists
