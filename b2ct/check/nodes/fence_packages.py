"""Which of the fence-agents project's agents each OS release has packages for."""

from __future__ import annotations

from typing import Final

from b2ct.model import Family, Release
from b2ct.shared.rules.fence_options import known_agents

#: From the package indexes of Debian 12 and 13.
_NOT_IN_DEBIAN_13: Final = "amt_ws aws_vpc_net hetzner_cloud shelly_gen2"
_NOT_IN_DEBIAN: Final = {
    12: f"{_NOT_IN_DEBIAN_13} eaton_ssh epsr2 nutanix_ahv ovm",
    13: _NOT_IN_DEBIAN_13,
}
#: From the spec files of EL 8.9 and 9.3 (https://github.com/openela-main/fence-agents).
_IN_EL_8: Final = """
    aliyun amt_ws apc apc_snmp aws azure_arm bladecenter brocade cisco_mds cisco_ucs compute drac5
    eaton_snmp emerson eps evacuate gce heuristics_ping hpblade ibm_powervs ibm_vpc ibmblade idrac
    ifmib ilo ilo2 ilo3 ilo3_ssh ilo4 ilo4_ssh ilo5 ilo5_ssh ilo_moonshot ilo_mp ilo_ssh imm
    intelmodular ipdu ipmilan ipmilanplus kdump kubevirt lpar mpath openstack redfish rhevm rsa rsb
    sbd scsi virsh virt vmware_rest vmware_soap wti zvmip
"""
_IN_EL_9: Final = f"{_IN_EL_8} tripplite_snmp"
#: These agents are newer than those files, so a later release may have them.
_MAYBE_IN_EL: Final = "aws_vpc_net eaton_ssh epsr2 hetzner_cloud nutanix_ahv shelly_gen2"


def lacks_agent(release: Release, agent: str) -> bool:
    """Return whether a release surely has no package with one of the project's agents."""
    if agent not in known_agents():
        return False
    name = agent.removeprefix("fence_")
    if release.family is not Family.EL:
        return name in _NOT_IN_DEBIAN.get(release.major, "").split()
    packaged = _IN_EL_8 if release.major == 8 else _IN_EL_9
    return name not in f"{packaged} {_MAYBE_IN_EL}".split()
