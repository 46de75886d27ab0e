---
nginx:
  from: [nginx, nginx-common]
  drop: [/usr/lib/systemd, /etc/ufw, /etc/nginx/sites-available, /etc/nginx/sites-enabled, /usr/share/apport, /usr/share/vim]
  users: {nginx: {home: /var/lib/nginx}}
  files:
    /etc/nginx/nginx.conf: |
      user nginx;
      worker_processes auto;
      error_log /var/log/nginx/error.log;
      pid /run/nginx.pid;
      events {
          worker_connections 1024;
      }
      http {
          access_log /var/log/nginx/access.log;
          include /etc/nginx/mime.types;
          default_type application/octet-stream;
          include /etc/nginx/conf.d/*.conf;
      }
    /usr/lib/systemd/system/nginx.service: |
      [Unit]
      Description=The nginx HTTP and reverse proxy server
      After=network-online.target
      [Service]
      Type=forking
      PIDFile=/run/nginx.pid
      # `nginx -t` outside the unit leaves it with a wrong label (Red Hat's bug 1268621).
      ExecStartPre=/usr/bin/rm -f /run/nginx.pid
      ExecStartPre=/usr/sbin/nginx -t
      ExecStart=/usr/sbin/nginx
      ExecReload=/usr/sbin/nginx -s reload
      KillSignal=SIGQUIT
      [Install]
      WantedBy=multi-user.target
  post: install -d -m 0755 /var/lib/nginx /var/log/nginx /etc/nginx/conf.d
