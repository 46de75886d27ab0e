---
- name: Install Slurm
  b2ct.cloud.package:
    name: "{{ __batch_packages + (__batch_accounting_packages if batch_shares else []) }}"
  register: __batch_installed
