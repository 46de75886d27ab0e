"""Start Ansible as b2ct does, as if its release were newer than all tested ones."""

import runpy

from b2ct.deploy import ansible_patches

if __name__ == "__main__":
    ansible_patches.NEWEST_TESTED = (2, 0)
    runpy.run_module("b2ct.deploy.start_ansible", run_name="__main__")
