---
# No node of the site: it serves the tests' OpenNebula packages (../../opennebula/prepare.yml) and the time.
all:
  children:
    outside:
      hosts:
        packages:
          ansible_host: 10.89.0.5
          test_image: debian13
          test_options: [--network-alias=packages.scenario.example.org]
          test_commands:
            - apt-get -qq -y --no-install-recommends install chrony >/dev/null
            - printf 'local stratum 8\nallow\n' >/etc/chrony/chrony.conf
            - systemctl restart chrony
            - mkdir /srv/www && echo hello >/srv/www/hello
            - systemd-run python3 -m http.server --directory /srv/www 80
        # For tests/test_roles_alone.py.
        bare:
          ansible_host: 10.89.0.41
          test_image: debian13
          test_capabilities: [SYS_ADMIN]
