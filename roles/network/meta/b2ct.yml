---
hosts: alone
reads: [ansible_host]
