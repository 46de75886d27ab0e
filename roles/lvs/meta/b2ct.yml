hosts: alone  # lvs_directors names the hosts that it asks
packages: {__lvs_packages: lvs_director}
