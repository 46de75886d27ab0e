hosts: alone
packages: {__wpad_packages: wpad_proxies}
feature:
  switch: wpad_proxies
  traces: [/etc/nginx/conf.d/b2ct-wpad.conf, /srv/b2ct/www/wpad.dat]
