hosts: alone
includes: [companion]
