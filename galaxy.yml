---
namespace: b2ct
name: cloud
version: 0.7.0-dev0  # that of b2ct/__init__.py, as a semantic version
readme: README.md
authors:
  - The b2ct maintainers
description: From bare servers to a running OpenNebula cloud with one USB key and one file
license:
  - Apache-2.0
tags: [cloud, opennebula, kvm, kickstart, infrastructure]
repository: ""  # the project has no public address; ansible-lint demands the key
# Include only the files that Ansible needs, because your inventories, images and password files are in this folder, too.
# `ansible-galaxy collection build` reads this list with the Python package distlib.
manifest:
  omit_default_directives: true
  directives:
    - include CHANGELOG.md LICENSE README.md meta/runtime.yml meta/*.json playbooks/*.yml
    - include inventories/plain/hosts.ini inventories/plain/cloud.yml
    - recursive-include inventories/plain/group_vars all.yml cache.yml frontend.yml hypervisor.yml objects.yml
    - include tests/sanity/ignore-*.txt
    - recursive-include plugins *.py *.txt README.md
    - recursive-include roles *
    - global-exclude *.py[co] *~ *.sw? *.img *.iso
