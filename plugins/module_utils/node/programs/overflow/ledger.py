"""The ledger: the remote VMs and their hours, in one JSON file that is replaced atomically."""

import json
import time
from pathlib import Path
from typing import Any

from ...atomic import replace_file
from .backoff import Backoff

LEDGER_FILE = "/var/lib/b2ct-overflow/ledger.json"
#: If one of these settings changes, the VMs are in a different cloud.
_CLOUD_IDENTITY_KEYS = ("mark", "kind", "endpoint", "region")


def _refuse_newer(stored: "dict[str, Any]", origin: str) -> None:
    """Exit if stored data have a newer format than this b2ct can read."""
    if stored.get("format", 1) != 1:
        raise SystemExit(f"a newer b2ct has written {origin}; deploy with that one")


def month_of(timestamp: float) -> str:
    """Return the month of a Unix time in UTC, such as 2027-03."""
    return time.strftime("%Y-%m", time.gmtime(timestamp))


class Instance:
    """A remote VM, recorded before launch and kept until the cloud no longer lists it.

    The attribute names are keys of ledger.json.
    """

    def __init__(self, begun: float, **values: object) -> None:
        """Create the record of a launch at the time ``begun``, or restore stored ``values``."""
        #: When the VM was launched; until when its hours are counted; when it was last alive.
        self.begun = self.counted = self.alive = begun
        #: The VM's Slurm node, VPN public key and VPN address; all empty once it must be removed.
        self.node = self.key = self.address = ""
        #: The VM's ID in the cloud, once it has been listed.
        self.ident = ""
        self.has_joined = False
        vars(self).update(values)


class CloudState:
    """The VMs and pauses of one remote cloud.

    ``cloud`` has its settings, and ``starts`` its VMs by launch token. The settings include the
    credentials, so that a cloud removed from the site can still be emptied. The attribute names are
    keys of ledger.json.
    """

    def __init__(self, stored: "dict[str, Any]") -> None:
        self.cloud: dict[str, Any] = stored["cloud"]  # novermin
        self.starts = {
            token: Instance(**fields) for token, fields in stored.get("starts", {}).items()
        }
        #: Until when no VM is launched in this cloud, why, and whether an admin must act.
        self.pause: tuple[float, str, bool] = stored.get("pause", (0, "", False))  # novermin
        self.backoff = Backoff(*stored.get("backoff", ()))

    def paused(self, now: float) -> str:
        """Return why launches are paused now; ``""`` if they are not."""
        if now < self.backoff.until:
            return self.backoff.reason
        return self.pause[1] if now < self.pause[0] else ""


class Ledger:
    """The persistent state of cloud bursting, in ledger.json.

    ``books`` has the state of each remote cloud. ``started`` and ``seconds`` count the launches and
    the VM seconds, by cloud name and month.
    """

    def __init__(self) -> None:
        self._text = (
            Path(LEDGER_FILE).read_text(encoding="utf-8") if Path(LEDGER_FILE).exists() else ""
        )
        stored = json.loads(self._text or '{"format": 1, "seconds": {}, "books": {}}')
        _refuse_newer(stored, LEDGER_FILE)
        self.seconds: dict[str, dict[str, float]] = stored["seconds"]  # novermin
        self.started: dict[str, dict[str, int]] = stored.get("started", {})  # novermin
        self.books = {
            cloud_key: CloudState(fields) for cloud_key, fields in stored["books"].items()
        }

    def state_of(self, cloud: "dict[str, Any]") -> CloudState:
        """Return the ledger's state for a cloud in the settings, creating it if necessary.

        If the cloud's settings have changed, any pause of its launches ends.
        """
        # For EC2 the user is left out, because each new access key of an account has a new ID.
        key_parts = [
            *map(cloud.__getitem__, _CLOUD_IDENTITY_KEYS),
            "" if cloud["kind"] == "ec2" else cloud["user"],
        ]
        cloud_state = self.books.setdefault(" ".join(key_parts), CloudState({"cloud": {}}))
        if cloud_state.cloud != cloud:
            cloud_state.cloud = cloud
            cloud_state.pause = (0, "", False)
            cloud_state.backoff = cloud_state.backoff._replace(until=0)
        return cloud_state

    def forget(self, cloud_state: CloudState) -> None:
        """Forget a former cloud and its credentials; its hours are kept."""
        self.books = {
            cloud_key: other for cloud_key, other in self.books.items() if other is not cloud_state
        }

    def add_running_time(self, cloud_name: str, instance: Instance, until: float) -> None:
        """Add a VM's running time since it was last counted to the cloud's monthly total."""
        if until > instance.counted:
            months = self.seconds.setdefault(cloud_name, {})
            month = month_of(until)
            months[month] = months.get(month, 0) + until - instance.counted
            instance.counted = until

    def count_launch(self, cloud_name: str, now: float) -> None:
        """Add one to a cloud's launches in this month, when a VM is listed for the first time."""
        months = self.started.setdefault(cloud_name, {})
        month = month_of(now)
        months[month] = months.get(month, 0) + 1

    def hours(self, cloud_name: str, now: float) -> float:
        """Return the VM hours that a cloud has used in the current month."""
        return self.seconds.get(cloud_name, {}).get(month_of(now), 0) / 3600

    def peers(self) -> "dict[str, str]":
        """Return the VPN address of each worker, by its public key."""
        instances = (
            instance
            for cloud_state in self.books.values()
            for instance in cloud_state.starts.values()
        )
        return {instance.key: instance.address for instance in instances if instance.key}

    def save(self) -> None:
        """Write the ledger file atomically, if anything has changed."""
        stored_clouds = {}
        for cloud_key, cloud_state in self.books.items():
            starts = {token: vars(instance) for token, instance in cloud_state.starts.items()}
            stored_clouds[cloud_key] = {**vars(cloud_state), "starts": starts}
        totals = {"seconds": self.seconds, "started": self.started}
        text = json.dumps({"format": 1, **totals, "books": stored_clouds})
        if text != self._text:
            replace_file(Path(LEDGER_FILE), text, 0o600)
            self._text = text

    def report(self) -> "dict[str, Any]":
        """Return each cloud's VMs, monthly hours and launches, and the reason for any pause."""
        now = time.time()
        clouds = {}
        for name in sorted(
            {*self.seconds, *(state.cloud["name"] for state in self.books.values())}
        ):
            states = [state for state in self.books.values() if state.cloud["name"] == name]
            instances = [
                instance for cloud_state in states for instance in cloud_state.starts.values()
            ]
            clouds[name] = {
                "machines": len(instances),
                "addresses": [
                    instance.address
                    for instance in instances
                    if instance.key and instance.has_joined
                ],
                "hours": {
                    month: seconds / 3600 for month, seconds in self.seconds.get(name, {}).items()
                },
                "started": self.started.get(name, {}),
                "paused": next(
                    filter(None, (cloud_state.paused(now) for cloud_state in states)), ""
                ),
            }
        return {"format": 1, "month": month_of(now), "clouds": clouds}

    def import_report(self, report: "dict[str, Any]") -> None:
        """Import the hours and launches of an earlier report, where they exceed the ledger's."""
        _refuse_newer(report, "the hours in this backup")
        for name, cloud_report in report["clouds"].items():
            months = self.seconds.setdefault(name, {})
            started = self.started.setdefault(name, {})
            for month, hours in cloud_report["hours"].items():
                months[month] = max(months.get(month, 0), hours * 3600)
            for month, count in cloud_report.get("started", {}).items():
                started[month] = max(started.get(month, 0), count)
        self.save()
