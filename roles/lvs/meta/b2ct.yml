hosts: alone  # lvs_directors names the hosts that it asks
includes: [package_hold]
packages: {__lvs_packages: lvs_director}
