"""Deploy sites on guests that enforce a policy, verify them, restart them, and verify them again.

README.md describes it.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from b2ct.declarations.stages import STAGES
from b2ct.errors import B2ctError
from b2ct.lab.inventory import INVENTORY_FOLDER, write_inventory
from b2ct.lab.lab import Lab
from b2ct.verify.denials import SUMMARISE_PIPELINE, read_denials
from tests.lab.real import serve_packages
from tests.lab.runs import ANSIBLE_ENV, READ_BOOT_ID, ROOT, b2ct, log_progress
from tests.selinux import guests, outside
from tests.selinux.noise import is_noise
from tests.selinux.sites import FOLDER as SITES_FOLDER
from tests.selinux.sites import SITES, SiteScenario, run_on_node
from tests.support.ansible.fast_ansible import FAST

_BUILD_DIR = ROOT / "build/selinux"
_PRINT_AUDIT_LOG = "cat /var/log/audit/audit.log*"
#: Skip the network prechecks: the distribution's packages are on the guest's disk.
_OFFLINE_VARIABLES: dict[str, object] = {"precheck_names": [], "precheck_repositories": []}


@dataclass(frozen=True)
class Run:
    """The test steps for one site in its lab. Each step raises AssertionError if it fails."""

    name: str
    site: SiteScenario
    lab: Lab
    variables: dict[str, object]

    @property
    def nodes(self) -> list[str]:
        return [guest.name for guest in self.lab.running.guests]

    def servers(self) -> None:
        """Run the site's servers.sh, if it has one, on the first node, once per boot.

        The script starts the servers that a real site would have elsewhere.
        """
        script = SITES_FOLDER / self.name / "servers.sh"
        if script.exists() and run_on_node(
            self.lab, self.nodes[0], "test -e /run/servers || echo no"
        ):
            outside.copy_server_files(self.lab, self.nodes[0])
            run_on_node(self.lab, self.nodes[0], "sh -eu && touch /run/servers", script.read_text())

    def deploy(self) -> None:
        """Run the playbooks of the site's stages, logging to ansible.log."""
        # `b2ct deploy` is not used, because it cannot override role variables.
        argv = [sys.executable, "-m", "ansible", "playbook"]
        argv += [f"playbooks/{stage}.yml" for stage in self.site.stages]
        argv += ["--inventory", str(self.lab.folder / INVENTORY_FOLDER / "site.yml")]
        argv += ["--extra-vars", json.dumps({**self.variables, **self.site.variables})]
        log = self.lab.folder.with_name("ansible.log")
        with log.open("w") as stream:
            result = subprocess.run(
                argv, cwd=ROOT, env=os.environ | ANSIBLE_ENV | FAST, check=False,
                stdin=subprocess.DEVNULL, stdout=stream, stderr=stream,
            )  # fmt: skip
        assert result.returncode == 0, f"{log} ends with:\n{log.read_text()[-3000:]}"

    def verify(self) -> None:
        """Run ``b2ct verify`` for the site's areas, logging to verify.log."""
        only_options = (f"--only={area}" for area in self.site.areas)
        result = b2ct("verify", str(self.lab.folder / INVENTORY_FOLDER), *only_options)
        self.lab.folder.with_name("verify.log").write_text(result.stdout + result.stderr)
        assert result.returncode == 0, result.stdout + result.stderr

    def use(self) -> None:
        """Exercise the site's services in the ways that ``b2ct verify`` leaves out."""
        self.site.use(self.lab)

    def denials(self) -> None:
        """Save each node's audit log, and fail on any SELinux denial that is not known noise."""
        unexpected = []
        for node in self.nodes:
            run_on_node(self.lab, node, "systemctl is-active auditd && getenforce | grep Enforcing")
            log = run_on_node(self.lab, node, _PRINT_AUDIT_LOG)
            self.lab.folder.with_name(f"audit-{node}.log").write_text(log)
            denials = read_denials(
                run_on_node(self.lab, node, f"{_PRINT_AUDIT_LOG} | LC_ALL=C {SUMMARISE_PIPELINE}")
            )
            unexpected += [f"{node}: {denial}" for denial in denials if not is_noise(denial)]
        assert not unexpected, "\n".join(["SELinux has denied:", *unexpected])

    def restart(self) -> None:
        """Reboot the nodes one at a time, and wait until the services are back."""
        for node in self.site.restarted or self.nodes:
            old_boot_id = run_on_node(self.lab, node, READ_BOOT_ID)
            self.lab.run(node, "systemctl reboot")
            guest = self.lab.running.guest(node)
            deadline = self.lab.deadline(guest, 1800)
            while self.lab.run(node, READ_BOOT_ID).stdout.strip() in ("", old_boot_id):
                assert not deadline.over, f"{node} does not restart"
                time.sleep(5)
            self.lab.await_boot(guest)
            self.servers()
            self.site.settle(self.lab)


_STEPS = ("deploy", "verify", "use", "denials", "restart", "verify", "use", "denials")
#: If one of these steps fails, the rest are skipped, and only the denials are still checked.
_ESSENTIAL_STEPS = ("servers", "deploy", "restart")


def _test_site(
    name: str, site: SiteScenario, policy: Path, steps: list[str], *, keep: bool
) -> bool:
    """Start or reuse a site's lab, run the steps in it, and return whether all passed.

    ``steps`` are names of methods of ``Run``. With ``keep``, a running lab is reused, and is left
    running afterwards.
    """
    folder = _BUILD_DIR / f"{name}-{policy.name}"
    lab = Lab.at(folder / "lab")
    if lab is not None and not (keep and lab.supervisor):
        lab.down()
        lab = None
    if lab is None:
        shutil.rmtree(folder, ignore_errors=True)
        guests.make_packages(folder / "packages")
        outside.make_downloads(folder / "packages")
    with serve_packages(folder / "packages", folder) as (address, ca_certificates):
        guests.write_site(name, folder / "site", address, ca_certificates)
        lab = lab or guests.new_lab(folder / "site", policy, folder / "lab")
        try:
            if not lab.supervisor:
                lab.start_supervisor(end_with_caller=not keep)
            write_inventory(lab.folder, lab.running)
            if not _run_step(f"{name}: start", lambda: lab.start_guests(lambda *_: None)):
                return False
            site_steps = Run(
                name,
                site,
                lab,
                _OFFLINE_VARIABLES | outside.role_variables(folder / "packages", address),
            )
            passed = []
            for step in ("servers", *steps):
                passed.append(_run_step(f"{name}: {step}", getattr(site_steps, step)))
                if not passed[-1] and step in _ESSENTIAL_STEPS:
                    _run_step(f"{name}: denials", site_steps.denials)
                    break
            return all(passed)
        finally:
            if not keep:
                lab.down()


def _run_step(title: str, step: Callable[[], object]) -> bool:
    """Run a step, report its outcome and duration, and return whether it passed."""
    started_at = time.monotonic()
    try:
        step()
    except (AssertionError, B2ctError) as error:
        log_progress(f"{title}: FAILED after {time.monotonic() - started_at:.0f} s: {error}")
        return False
    log_progress(f"{title}: passed in {time.monotonic() - started_at:.0f} s")
    return True


def main() -> int:
    """Test each chosen site under the given SELinux policy, and return 1 if any fails."""
    parser = argparse.ArgumentParser(prog="python -m tests.selinux", description=__doc__)
    parser.add_argument("policy", type=Path, help="folder with the modules (*.pp) and contexts/")
    parser.add_argument("--site", action="append", choices=SITES, help="only this site")
    parser.add_argument(
        "--step", action="append", choices=dict.fromkeys(_STEPS), help="only this step"
    )
    parser.add_argument("--stage", action="append", choices=STAGES, help="deploy only this stage")
    parser.add_argument("--keep", action="store_true", help="use running guests, and leave them")
    options = parser.parse_args()
    policy = options.policy.resolve()
    if not ((policy / "base.pp").is_file() and (policy / "contexts").is_dir()):
        parser.error(
            f"{policy} lacks base.pp or contexts/;"
            " see docs/developers/run-the-long-tests.md, Test with SELinux enforcing"
        )
    os.environ.setdefault("B2CT_LAB_CACHE", str(ROOT / "build/lab"))
    failed = []
    for name in options.site or SITES:
        site = replace(SITES[name], stages=tuple(options.stage or SITES[name].stages))
        try:
            if not _test_site(name, site, policy, options.step or list(_STEPS), keep=options.keep):
                failed.append(name)
        except B2ctError as error:
            log_progress(f"{name} has failed: {error}")
            failed.append(name)
    log_progress(f"failed: {', '.join(failed)}\n" if failed else "all steps have passed\n")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
