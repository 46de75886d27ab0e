---
hosts: alone
