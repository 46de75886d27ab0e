---
# The containers of grid.py, as in the scenario grid.
all:
  vars:
    # The workers are containers, so their image can be an empty disk.
    opennebula_objects_images: [{name: worker, datastore: default, size: 1}]
  children:
    containers:
      vars:
        ansible_ssh_host_key_checking: false
        ansible_ssh_common_args: -o UserKnownHostsFile=/dev/null
        ansible_python_interpreter: /usr/bin/python3
      hosts:
        control3:
          batch_serve_homes: false
          test_options: [--volume=homes:/srv/batch, --network-alias=ce.scenario.example.org]
          test_capabilities: [SYS_ADMIN]
        organisation:
          ansible_host: 10.20.0.6
          test_image: debian13
          test_options: [--network-alias=iam.scenario.example.org]
