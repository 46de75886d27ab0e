"""What the controller knows of its machines abroad, and their hours; one file, replaced whole."""

import json
import time
from pathlib import Path
from typing import Any

from ...atomic import replace_file
from .backoff import Backoff

FILE = "/var/lib/b2ct-overflow/ledger.json"
#: With another value of one of these, the machines are in another place.
_PLACE = ("mark", "kind", "endpoint", "region")


def _refuse_newer(stored: "dict[str, Any]", origin: str) -> None:
    if stored.get("format", 1) != 1:
        raise SystemExit(f"a newer b2ct has written {origin}; deploy with that one")


def month_of(moment: float) -> str:
    """Return a month in UTC, such as 2027-03."""
    return time.strftime("%Y-%m", time.gmtime(moment))


class Start:
    """One machine, from before it is asked for until a listing lacks it."""

    def __init__(self, begun: float, **values: object) -> None:
        #: When it was asked for; until when its hours are counted; when it last could run.
        self.begun = self.counted = self.alive = begun
        #: Its node in Slurm, its public key and its address; all empty once it must go.
        self.node = self.key = self.address = ""
        #: Its ID in the cloud, once it was listed.
        self.ident = ""
        self.has_joined = False
        vars(self).update(values)


class Book:
    """The machines in one place. It has the login, so a former cloud can still be emptied."""

    def __init__(self, stored: "dict[str, Any]") -> None:
        self.cloud: dict[str, Any] = stored["cloud"]  # novermin
        self.starts = {token: Start(**one) for token, one in stored.get("starts", {}).items()}
        #: Until when no machine is started there, why, and whether an admin must act.
        self.pause: tuple[float, str, bool] = stored.get("pause", (0, "", False))  # novermin
        self.backoff = Backoff(*stored.get("backoff", ()))

    def paused(self, now: float) -> str:
        """Return why no machine is started there now, if so."""
        if now < self.backoff.until:
            return self.backoff.reason
        return self.pause[1] if now < self.pause[0] else ""


class Ledger:
    """The books of all clouds, and the started machines and their seconds by cloud and month."""

    def __init__(self) -> None:
        self._text = Path(FILE).read_text(encoding="utf-8") if Path(FILE).exists() else ""
        stored = json.loads(self._text or '{"format": 1, "seconds": {}, "books": {}}')
        _refuse_newer(stored, FILE)
        self.seconds: dict[str, dict[str, float]] = stored["seconds"]  # novermin
        self.started: dict[str, dict[str, int]] = stored.get("started", {})  # novermin
        self.books = {place: Book(one) for place, one in stored["books"].items()}

    def book(self, cloud: "dict[str, Any]") -> Book:
        """Return the book of a cloud of today's settings. Changed settings end a pause."""
        # In EC2, each new key of an account has a new ID.
        place = [*map(cloud.__getitem__, _PLACE), "" if cloud["kind"] == "ec2" else cloud["user"]]
        book = self.books.setdefault(" ".join(place), Book({"cloud": {}}))
        if book.cloud != cloud:
            book.cloud = cloud
            book.pause = (0, "", False)
            book.backoff = book.backoff._replace(until=0)
        return book

    def forget(self, book: Book) -> None:
        """Forget a former cloud and its login; its hours stay."""
        self.books = {place: one for place, one in self.books.items() if one is not book}

    def count(self, name: str, start: Start, until: float) -> None:
        """Add a machine's time since the last count."""
        if until > start.counted:
            months = self.seconds.setdefault(name, {})
            month = month_of(until)
            months[month] = months.get(month, 0) + until - start.counted
            start.counted = until

    def count_start(self, name: str, now: float) -> None:
        """Add a machine that is listed for the first time."""
        months = self.started.setdefault(name, {})
        month = month_of(now)
        months[month] = months.get(month, 0) + 1

    def hours(self, name: str, now: float) -> float:
        """Return the hours of this month."""
        return self.seconds.get(name, {}).get(month_of(now), 0) / 3600

    def peers(self) -> "dict[str, str]":
        """Return the address of each public key that may use the tunnel."""
        starts = (one for book in self.books.values() for one in book.starts.values())
        return {one.key: one.address for one in starts if one.key}

    def save(self) -> None:
        """Write the file, if something has changed."""
        books = {
            place: {**vars(book), "starts": {token: vars(it) for token, it in book.starts.items()}}
            for place, book in self.books.items()
        }
        counted = {"seconds": self.seconds, "started": self.started}
        text = json.dumps({"format": 1, **counted, "books": books})
        if text != self._text:
            replace_file(Path(FILE), text, 0o600)
            self._text = text

    def report(self) -> "dict[str, Any]":
        """Return for each cloud its machines, hours by month, and why it is left alone."""
        now = time.time()
        clouds = {}
        for name in sorted({*self.seconds, *(it.cloud["name"] for it in self.books.values())}):
            books = [one for one in self.books.values() if one.cloud["name"] == name]
            starts = [one for book in books for one in book.starts.values()]
            clouds[name] = {
                "machines": len(starts),
                "addresses": [one.address for one in starts if one.key and one.has_joined],
                "hours": {month: s / 3600 for month, s in self.seconds.get(name, {}).items()},
                "started": self.started.get(name, {}),
                "paused": next(filter(None, (book.paused(now) for book in books)), ""),
            }
        return {"format": 1, "month": month_of(now), "clouds": clouds}

    def take_over(self, report: "dict[str, Any]") -> None:
        """Take the hours and starts of an earlier report where they are more."""
        _refuse_newer(report, "the hours in this backup")
        for name, one in report["clouds"].items():
            months = self.seconds.setdefault(name, {})
            started = self.started.setdefault(name, {})
            for month, hours in one["hours"].items():
                months[month] = max(months.get(month, 0), hours * 3600)
            for month, count in one.get("started", {}).items():
                started[month] = max(started.get(month, 0), count)
        self.save()
