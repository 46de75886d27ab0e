---
# No node of the site: it serves the tests' OpenNebula packages (../../opennebula/prepare.yml) and the time.
all:
  children:
    outside:
      hosts:
        packages:
          ansible_host: 10.89.0.5
          test_image: debian13
          # The second name is the time server of a new site.
          test_options: [--network-alias=packages.scenario.example.org, --network-alias=pool.ntp.org]
          test_commands:
            - apt-get -qq -y --no-install-recommends install chrony >/dev/null
            - printf 'local stratum 8\nallow\n' >/etc/chrony/chrony.conf
            - systemctl restart chrony
