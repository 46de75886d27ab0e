"""The text that an organisation's administrators need to start workers at a site."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from b2ct.model import Site, format_size
from b2ct.model.services.workers import StartedBy, Workers
from b2ct.node.programs.ec2.catalogue import image_id
from b2ct.opennebula.workers.access import Access
from b2ct.opennebula.workers.grid_handover import grid_facts, grid_text

#: The driver of DIRAC's CloudComputingElement for OpenNebula.
_DRIVER: Final = "DIRAC.Resources.Computing.CloudProviders.OpenNebula.OpenNebula_6_0_NodeDriver"
#: Pilots that DIRAC starts in one cycle: more would copy their images at the same time.
_AT_ONCE: Final = 10
#: Hours of a worker's life for starting it, and for uploading results.
_MARGIN_H: Final = 1
_EC2: Final = """\
HTCondor: write the access key into the file access-key, the secret key into secret-key, and submit:

universe = grid
grid_resource = ec2 {endpoint}
executable = worker
ec2_access_key_id = access-key
ec2_secret_access_key = secret-key
ec2_ami_id = {image_id}
ec2_instance_type = {instance_type}
ec2_user_data_file = user-data
ec2_keypair_file = ssh-key.$(Cluster).$(Process)
# A job beyond the limit is held.
periodic_release = regexp("LimitExceeded", HoldReason) && time() - EnteredCurrentStatus > 300
queue
{condor_trust}
boto3:

ec2 = boto3.client(
    "ec2",
    endpoint_url="{endpoint}",
    region_name="one",
    aws_access_key_id="{access_key}",
    aws_secret_access_key=secret_key,
{verify})
ec2.run_instances(ImageId="{image_id}", InstanceType="{instance_type}", MinCount=1, MaxCount=1)"""


@dataclass(frozen=True)
class Handover:
    """What the administrators need for one kind of workers."""

    site: Site
    name: str
    workers: Workers
    access: Access
    with_password: bool = False

    @property
    def element(self) -> str:
        """Name of the computing element in DIRAC, and of its section in ``cloud.auth``."""
        return f"{self.name.replace('_', '-')}.{self.site.site.domain}"

    @property
    def password(self) -> str | None:
        """The user's password, or the secret key for EC2, if it was asked for."""
        return self.access.password(self.name, ec2=self._by_ec2) if self.with_password else None

    @property
    def _by_ec2(self) -> bool:
        return self.workers.started_by is StartedBy.EC2

    @property
    def _grid(self) -> dict[str, Any] | None:
        return grid_facts(self.site, self.name, self.access.grid_authority)

    def as_json(self) -> dict[str, Any]:
        """Return it as JSON's types."""
        one = self.workers
        return {
            "name": self.name,
            "organisation": one.organisation,
            "site": self.site.site.name,
            "domain": self.site.site.domain,
            "started_by": one.started_by.value,
            "release": self._release,
            "endpoint": self.access.endpoint,
            "authority": self.access.authority,
            "user": self.name,
            **({"password": self.password} if self.with_password else {}),
            "template": self.name,
            "image": one.image,
            "number": one.number,
            "cpu": one.size.cpu,
            "memory": one.size.memory,
            "disk": one.size.disk,
            "lifetime_hours": one.lifetime_hours,
            "repositories": list(one.needed_repositories),
            "dirac": self.configuration() if one.started_by is StartedBy.DIRAC else None,
            "element": self.element if one.started_by is StartedBy.DIRAC else None,
            **({"ec2": self._ec2_facts()} if self._by_ec2 else {}),
            **({"grid": self._grid} if self._grid else {}),
        }

    def as_text(self) -> str:
        """Return the text for the administrators."""
        if self._grid:
            return grid_text(self.site, self._grid)
        one = self.workers
        general = self.site.site
        size = one.size
        login = {
            "OpenNebula": f"{self.access.endpoint} (XML-RPC, release {self._release})",
            "user": f"{self.name}, of the group {one.organisation}",
        }
        if self._by_ec2:
            login = {"EC2": self.access.ec2_endpoint, "access key": self.name}
        lifetime = f"{one.lifetime_hours} hours; then a worker is removed, whatever it does"
        facts = login | {
            "secret key" if self._by_ec2 else "password": self.password or "comes separately",
            "template": self.name,
            "image": one.image,
            "one worker": f"{size.cpu} processors, {format_size(size.memory)} of memory,"
            f" {format_size(size.disk)} of disk",
            "limit": f"{one.number} workers at a time",
            "lifetime": lifetime,
            "CVMFS": ", ".join(one.needed_repositories) or "no repositories",
        }
        lines = [
            f"Workers for {one.organisation} at the site {general.name} ({general.domain})",
            "",
            *(f"  {key + ':':<12} {text}" for key, text in facts.items()),
            "",
            "A worker that switches itself off is removed within seconds.",
        ]
        if self.access.authority:
            lines += [
                "",
                "The certificate of this address is signed by the site's own CA:",
                "",
                self.access.authority.rstrip(),
            ]
        if one.started_by is StartedBy.DIRAC:
            lines += ["", *self._dirac()]
        if self._by_ec2:
            lines += ["", _EC2.format(**self._ec2_facts(), **self._trust())]
        return "\n".join(lines) + "\n"

    @property
    def _release(self) -> str:
        return self.site.opennebula.version

    def _ec2_facts(self) -> dict[str, str]:
        return {
            "endpoint": self.access.ec2_endpoint,
            "access_key": self.name,
            "instance_type": self.name,
            "image_id": image_id(self.workers.image),
        }

    def _trust(self) -> dict[str, str]:
        if not self.access.authority:
            return {"condor_trust": "", "verify": ""}
        return {
            "condor_trust": "\nSave the certificate above as ca.pem, and name it in HTCondor's"
            " configuration:\n\nGAHP_SSL_CAFILE = /path/to/ca.pem\n",
            "verify": '    verify="ca.pem",\n',
        }

    def _dirac(self) -> list[str]:
        lines = [
            "DIRAC: add this to the section of the site below /Resources/Sites:",
            "",
            self.configuration().rstrip(),
            "",
            "and this to etc/cloud.auth, which only the user of DIRAC's agents may read:",
            "",
            f"[{self.element}]",
            f"key = {self.name}",
            f"secret = {self.password or '<password>'}",
        ]
        if self.access.authority:
            lines += [
                "",
                "SiteDirector trusts the certificate above if SSL_CERT_FILE in its environment",
                "names a file with it and with the CAs of your other clouds.",
            ]
        return lines

    def configuration(self) -> str:
        """Return the computing element in the syntax of DIRAC's configuration."""
        one = self.workers
        element = {
            "CEType": "Cloud",
            "CloudType": _DRIVER,
            "Driver_host": self.access.host,
            "Driver_port": self.access.port,
            "Driver_secure": True,
            "Instance_Image": f"name:{one.image}",
            "Instance_Flavor": f"name:{self.name}",
            "Queues": {
                self.name: {
                    "VO": one.organisation,
                    "NumberOfProcessors": one.size.cpu,
                    "MaxRAM": one.size.memory >> 20,
                    "MaxTotalJobs": one.number,
                    "MaxWaitingJobs": min(one.number, _AT_ONCE),
                    # In minutes, of a processor of this power.
                    "maxCPUTime": (one.lifetime_hours - _MARGIN_H) * 60,
                    "SI00": 2500,
                }
            },
        }
        return "\n".join(_section("CEs", {self.element: element}, "")) + "\n"


def _section(name: str, values: dict[str, Any], indent: str) -> list[str]:
    lines = [f"{indent}{name}", f"{indent}{{"]
    for key, value in values.items():
        if isinstance(value, dict):
            lines += _section(key, value, f"{indent}  ")
        else:
            lines.append(f"{indent}  {key} = {value}")
    return [*lines, f"{indent}}}"]


@dataclass(frozen=True)
class Handovers:
    """The texts for several kinds of workers."""

    texts: tuple[Handover, ...]

    def as_json(self) -> dict[str, Any]:
        """Return them as JSON's types."""
        return {"workers": [one.as_json() for one in self.texts]}

    def as_text(self) -> str:
        """Return them one after the other."""
        return "\n\n".join(one.as_text() for one in self.texts)
