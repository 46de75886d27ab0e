hosts: alone
packages: {__lvs_packages: lvs_director}
