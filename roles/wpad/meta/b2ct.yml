hosts: alone
packages: {__wpad_packages: wpad_proxies}
