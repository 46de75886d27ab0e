---
__base_packages: [chrony, nftables, openssh-server, sudo]
# OpenNebula's roles need these before their own packages. They start no service, and each further call of apt takes seconds.
__base_early_packages: >-
  {{ [] if not __base_of_site
     else ['gpg', 'ovmf', 'swtpm-tools'] if 'hypervisor' in __base_groups
     else ['gpg'] if 'control' in __base_groups
     else [] }}
__base_source_file: /etc/apt/sources.list.d/%s.sources
__base_chrony_file: /etc/chrony/chrony.conf
__base_chrony_unit: chrony.service
__base_chrony_drift: /var/lib/chrony/chrony.drift
__base_chrony_keys: /etc/chrony/chrony.keys
# AppArmor does not let chronyd read Ansible's temporary file.
__base_chrony_validate: ""
__base_ssh_unit: ssh.service
__base_ssh_drop_in: true
__base_ssh_keyboard: KbdInteractiveAuthentication
__base_firewall_kind: nftables
__base_updates_kind: apt
__base_updates_packages: [unattended-upgrades]
__base_updates_timers: [apt-daily.timer, apt-daily-upgrade.timer]
__base_updates_timer: apt-daily-upgrade.timer
