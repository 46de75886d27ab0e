---
__hardware_loader_packages: []
__hardware_drop_in: "{{ lookup('ansible.builtin.file', 'grub.cfg') }}"
