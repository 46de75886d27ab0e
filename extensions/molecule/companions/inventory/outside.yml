---
# No node of the site: it serves the tests' OpenNebula packages (../../opennebula/prepare.yml).
all:
  children:
    outside:
      hosts:
        packages:
          ansible_host: 10.89.0.5
          test_image: debian12
          test_commands: [mkdir -p /srv/packages/repo && echo mallory >/srv/packages/repo/bans.txt]
