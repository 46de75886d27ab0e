---
hosts: others
