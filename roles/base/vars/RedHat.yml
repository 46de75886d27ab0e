---
__base_packages: [chrony, firewalld, openssh-server, sudo]
__base_source_file: /etc/yum.repos.d/%s.repo
__base_chrony_file: /etc/chrony.conf
__base_chrony_unit: chronyd.service
__base_chrony_drift: /var/lib/chrony/drift
__base_chrony_keys: /etc/chrony.keys
__base_chrony_validate: /usr/sbin/chronyd -p -f %s
__base_ssh_unit: sshd.service
__base_ssh_drop_in: true
__base_ssh_keyboard: KbdInteractiveAuthentication
__base_firewall_kind: firewalld
__base_updates_kind: dnf
__base_updates_packages: [dnf-automatic]
__base_updates_timers: [dnf-automatic.timer]
__base_updates_timer: dnf-automatic.timer
