"""The kind of each string parameter of oned's methods, in OpenNebula 6.10 and 7.0 to 7.4.

The table follows each getString in src/rm, because the published signatures are partly wrong.
"""

#: Kinds of parameters. TEXT is stored in CDATA or not at all; NAME may be stored without CDATA.
TEMPLATE = "template"
TEXT = "text"
NAME = "name"
PASSWORD = "password"  # noqa: S105 (a kind of parameter)

#: These methods take SQL or raw XML, or make oned store what a guest answers.
ADMIN_ONLY = frozenset(
    f"one.{method}"
    for method in (
        *("system.sql", "system.sqlquery", "zone.replicate", "zone.fedreplicate", "zone.updatedb"),
        *("market.allocatedb", "market.updatedb", "marketapp.allocatedb", "marketapp.updatedb"),
        *("vm.exec", "vm.retryexec"),
    )
)

_MADE_FROM_TEMPLATES = (
    *("backupjob", "datastore", "document", "hook", "image", "market", "marketapp", "secgroup"),
    *("template", "vdc", "vm", "vmgroup", "vn", "vntemplate", "vrouter", "zone"),
)
_RENAMED = (*_MADE_FROM_TEMPLATES, "cluster", "host")
_CLONED = ("document", "image", "secgroup", "template", "vntemplate")
_TEMPLATE_AFTER_ID = (
    *(f"{kind}.update" for kind in (*_RENAMED, "group", "user")),
    *("backupjob.schedadd", "group.quota", "group.vlan", "user.quota", "vmgroup.roleadd"),
    *("vm.attach", "vm.attachnic", "vm.attachpci", "vm.resize", "vm.schedadd", "vm.updateconf"),
    *("vn.add_ar", "vn.hold", "vn.release", "vn.reserve", "vn.update_ar"),
    *("vrouter.attachnic", "zone.addserver"),
)
_PARAMETERS = {
    **{f"{kind}.allocate": {1: TEMPLATE} for kind in _MADE_FROM_TEMPLATES},
    **{f"{kind}.rename": {2: NAME} for kind in _RENAMED},
    **{f"{kind}.clone": {2: NAME} for kind in _CLONED},
    **{method: {2: TEMPLATE} for method in _TEMPLATE_AFTER_ID},
    "acl.addrule": {1: NAME, 2: NAME, 3: NAME, 4: NAME},
    "backupjob.schedupdate": {3: TEMPLATE},
    "cluster.allocate": {1: NAME},
    "group.allocate": {1: NAME},
    "groupquota.update": {1: TEMPLATE},
    "host.allocate": {1: NAME, 2: NAME, 3: NAME},
    "image.chtype": {2: NAME},
    "image.restore": {3: TEMPLATE},
    "template.instantiate": {2: NAME, 4: TEMPLATE},
    "user.allocate": {1: NAME, 2: PASSWORD, 3: NAME},
    "user.chauth": {2: NAME, 3: PASSWORD},
    "user.login": {1: NAME, 2: NAME},
    "user.passwd": {2: PASSWORD},
    "userquota.update": {1: TEMPLATE},
    "vm.action": {1: NAME},
    "vm.deploy": {5: TEMPLATE},
    "vm.diskresize": {3: NAME},
    "vm.disksaveas": {3: NAME, 4: NAME},
    "vm.disksnapshotcreate": {3: TEXT},
    "vm.disksnapshotrename": {4: TEXT},
    "vm.schedupdate": {3: TEMPLATE},
    "vm.snapshotcreate": {2: TEXT},
    "vm.updatenic": {3: TEMPLATE},
    "vm.vmgroupadd": {3: TEXT},
    "vmgroup.roleupdate": {3: TEMPLATE},
    "vmpool.info": {5: TEXT},
    "vmpool.infoextended": {5: TEXT},
    "vmpool.infoset": {1: NAME},
    "vntemplate.instantiate": {2: NAME, 3: TEMPLATE},
    "vrouter.instantiate": {4: NAME, 6: TEMPLATE},
}
#: The kind of each parameter, by method and position; the credentials have position 0.
PARAMETERS = {f"one.{method}": kinds for method, kinds in _PARAMETERS.items()}
