hosts: together
