hosts: alone
packages: {__rocci_packages: rocci_enabled}
feature:
  switch: rocci_enabled
  traces: [/etc/nginx/conf.d/b2ct-rocci.conf, /etc/systemd/system/*rocci*]
