"""An Ansible module for tests: it warns, and hides a secret that is part of an ordinary option."""

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.b2ct.cloud.plugins.module_utils import no_log

if __name__ == "__main__":
    module = AnsibleModule({"name": {}, "path": {}})
    no_log.hide(module, [module.params["name"].partition(":")[2]])
    module.warn("the image is old")
    module.exit_json(msg=module.params["name"])
