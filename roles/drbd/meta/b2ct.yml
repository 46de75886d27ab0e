---
hosts: together
