"""The text that an organisation's administrators need to start workers at a site."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from b2ct.model import Site, format_size
from b2ct.model.services.workers import StartedBy, Workers
from b2ct.opennebula.workers.access import CloudAccess
from b2ct.opennebula.workers.grid_handover import grid_facts, grid_text
from b2ct.shared.node.programs.ec2.catalogue import image_id

#: The driver of DIRAC's CloudComputingElement for OpenNebula.
_DIRAC_DRIVER: Final = (
    "DIRAC.Resources.Computing.CloudProviders.OpenNebula.OpenNebula_6_0_NodeDriver"
)
#: Pilots that DIRAC starts in one cycle: more would copy their images at the same time.
_MAX_WAITING_PILOTS: Final = 10
#: Hours of a worker's lifetime that are reserved for booting and for uploading results.
_MARGIN_H: Final = 1
_EC2_INSTRUCTIONS: Final = """\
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
    """The instructions for an organisation's admins, for one entry of ``workers`` in site.yml."""

    site: Site
    name: str
    workers: Workers
    access: CloudAccess
    with_password: bool = False

    @property
    def element(self) -> str:
        """Name of the computing element in DIRAC, and of its section in ``cloud.auth``."""
        return f"{self.name.replace('_', '-')}.{self.site.site.domain}"

    @property
    def password(self) -> str | None:
        """The user's password or EC2 secret key; None unless ``with_password`` is set."""
        return self.access.password(self.name, ec2=self._uses_ec2) if self.with_password else None

    @property
    def _uses_ec2(self) -> bool:
        return self.workers.started_by is StartedBy.EC2

    @property
    def _grid_facts(self) -> dict[str, Any] | None:
        return grid_facts(self.site, self.name, self.access.grid_authority)

    def as_json(self) -> dict[str, Any]:
        """Return the connection details and the workers' limits, for ``--json``."""
        workers = self.workers
        return {
            "name": self.name,
            "organisation": workers.organisation,
            "site": self.site.site.name,
            "domain": self.site.site.domain,
            "started_by": workers.started_by.value,
            "release": self.site.opennebula.version,
            "endpoint": self.access.endpoint,
            "authority": self.access.authority,
            "user": self.name,
            **({"password": self.password} if self.with_password else {}),
            "template": self.name,
            "image": workers.image,
            "number": workers.number,
            "cpu": workers.size.cpu,
            "memory": workers.size.memory,
            "disk": workers.size.disk,
            "lifetime_hours": workers.lifetime_hours,
            "repositories": list(workers.needed_repositories),
            "dirac": self.configuration() if workers.started_by is StartedBy.DIRAC else None,
            "element": self.element if workers.started_by is StartedBy.DIRAC else None,
            **({"ec2": self._ec2_facts()} if self._uses_ec2 else {}),
            **({"grid": self._grid_facts} if self._grid_facts else {}),
        }

    def as_text(self) -> str:
        """Return the instructions as text to send to the organisation's administrators.

        A partition that takes grid jobs gets the instructions for the grid CE instead of those for
        starting VMs.
        """
        if self._grid_facts:
            return grid_text(self.site, self._grid_facts)
        workers = self.workers
        site_info = self.site.site
        size = workers.size
        release = self.site.opennebula.version
        login_facts = {
            "OpenNebula": f"{self.access.endpoint} (XML-RPC, release {release})",
            "user": f"{self.name}, of the group {workers.organisation}",
        }
        if self._uses_ec2:
            login_facts = {"EC2": self.access.ec2_endpoint, "access key": self.name}
        lifetime = f"{workers.lifetime_hours} hours; then a worker is removed, whatever it does"
        facts = login_facts | {
            "secret key" if self._uses_ec2 else "password": self.password or "comes separately",
            "template": self.name,
            "image": workers.image,
            "one worker": f"{size.cpu} processors, {format_size(size.memory)} of memory,"
            f" {format_size(size.disk)} of disk",
            "limit": f"{workers.number} workers at a time",
            "lifetime": lifetime,
            "CVMFS": ", ".join(workers.needed_repositories) or "no repositories",
        }
        lines = [
            f"Workers for {workers.organisation} at the site {site_info.name} ({site_info.domain})",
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
        if workers.started_by is StartedBy.DIRAC:
            lines += ["", *self._dirac_instructions()]
        if self._uses_ec2:
            lines += [
                "",
                _EC2_INSTRUCTIONS.format(**self._ec2_facts(), **self._ca_trust_snippets()),
            ]
        return "\n".join(lines) + "\n"

    def _ec2_facts(self) -> dict[str, str]:
        """Return the values that an EC2 client needs to start one of these workers."""
        return {
            "endpoint": self.access.ec2_endpoint,
            "access_key": self.name,
            "instance_type": self.name,
            "image_id": image_id(self.workers.image),
        }

    def _ca_trust_snippets(self) -> dict[str, str]:
        """Return the snippets that make HTCondor and boto3 trust the site CA, if they need to."""
        if not self.access.authority:
            return {"condor_trust": "", "verify": ""}
        return {
            "condor_trust": "\nSave the certificate above as ca.pem, and name it in HTCondor's"
            " configuration:\n\nGAHP_SSL_CAFILE = /path/to/ca.pem\n",
            "verify": '    verify="ca.pem",\n',
        }

    def _dirac_instructions(self) -> list[str]:
        """Return the lines that explain how to add this cloud to DIRAC's configuration."""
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
        workers = self.workers
        element = {
            "CEType": "Cloud",
            "CloudType": _DIRAC_DRIVER,
            "Driver_host": self.access.host,
            "Driver_port": self.access.port,
            "Driver_secure": True,
            "Instance_Image": f"name:{workers.image}",
            "Instance_Flavor": f"name:{self.name}",
            "Queues": {
                self.name: {
                    "VO": workers.organisation,
                    "NumberOfProcessors": workers.size.cpu,
                    "MaxRAM": workers.size.memory >> 20,
                    "MaxTotalJobs": workers.number,
                    "MaxWaitingJobs": min(workers.number, _MAX_WAITING_PILOTS),
                    # In minutes, on a CPU with the SI00 rating below.
                    "maxCPUTime": (workers.lifetime_hours - _MARGIN_H) * 60,
                    "SI00": 2500,
                }
            },
        }
        return "\n".join(_dirac_section("CEs", {self.element: element}, "")) + "\n"


def _dirac_section(name: str, values: dict[str, Any], indent: str) -> list[str]:
    """Return a nested dictionary as the lines of a section in DIRAC's configuration syntax."""
    lines = [f"{indent}{name}", f"{indent}{{"]
    for key, value in values.items():
        if isinstance(value, dict):
            lines += _dirac_section(key, value, f"{indent}  ")
        else:
            lines.append(f"{indent}  {key} = {value}")
    return [*lines, f"{indent}}}"]


@dataclass(frozen=True)
class Handovers:
    """The instructions for several entries of ``workers``."""

    texts: tuple[Handover, ...]

    def as_json(self) -> dict[str, Any]:
        """Return all handovers for ``--json``."""
        return {"workers": [handover.as_json() for handover in self.texts]}

    def as_text(self) -> str:
        """Return the text of all handovers, separated by blank lines."""
        return "\n\n".join(handover.as_text() for handover in self.texts)
