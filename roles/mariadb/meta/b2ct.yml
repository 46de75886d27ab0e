---
hosts: together
reads: [groups]
