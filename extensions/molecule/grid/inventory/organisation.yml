---
# No node of the site: it has the ARC client, the token issuer and the ban list.
all:
  hosts:
    organisation:
      ansible_host: 10.89.0.6
      test_image: debian13
      test_options: [--network-alias=iam.scenario.example.org]
