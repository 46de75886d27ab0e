---
# No node of the site: it plays all outside parties (../organisation.yml).
all:
  hosts:
    organisation:
      ansible_host: 10.89.0.6
      test_image: debian13
      test_options: [--device=/dev/net/tun, --network-alias=iam.scenario.example.org]
