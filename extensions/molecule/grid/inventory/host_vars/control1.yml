---
batch_passwords: {jobs: not-a-real-password, theory: not-a-real-password}
# Containers cannot mount over NFS: the controller and its workers share a volume.
batch_serve_homes: false
test_options: [--volume=homes:/srv/batch, --network-alias=ce.scenario.example.org]
# For the mount namespaces of ARC's units.
test_capabilities: [SYS_ADMIN]
opennebula_objects_auth_file: /root/one_auth
opennebula_objects_user_passwords: {jobs: not-a-real-password, theory: not-a-real-password}
opennebula_objects_images: [{name: worker, datastore: default, size: 100}]
