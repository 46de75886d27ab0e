"""Read the declarations of the packaged Ansible roles and playbooks."""
