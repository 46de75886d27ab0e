hosts: alone
