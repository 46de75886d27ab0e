"""What `b2ct image` builds besides system images of servers, and how it shows images."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict

import click

from b2ct.errors import B2ctError
from b2ct.image.store import Image, Kind, Manifest
from b2ct.image.vulnerabilities import summary
from b2ct.model import RELEASES, ReleaseId, Site
from b2ct.text.console import ProgressPrinter, human_count, human_size


def build_worker_image(
    site: Site, release: str | None, mirror: str | None, *, as_json: bool
) -> None:
    """Build the image of the site's virtual workers, and show it."""
    from b2ct.image.workers.debian import build_worker, worker_releases

    possible = worker_releases(site)
    chosen = RELEASES[ReleaseId(release)] if release else possible[0]
    if chosen not in possible:
        raise B2ctError(
            f"the site's batch queue needs workers with {possible[0].title}, as its controller has",
            "leave out --release",
        )
    with ProgressPrinter(as_json=as_json, unit="%") as progress:
        image, reason = build_worker(site, chosen, mirror, progress)
    report([image], as_json=as_json)
    if reason:
        click.echo(
            f"note: the image has no CVMFS client: {reason}\n"
            "  name a mirror under cvmfs.package_repository in site.yml, and build the image again",
            err=True,
        )


def build_rocci_system(site: Site, mirror: str | None, *, as_json: bool) -> None:
    """Build the system in which rOCCI-server runs, and show where it is."""
    from b2ct.image.rocci import build_rocci

    with ProgressPrinter(as_json=as_json, unit="%") as progress:
        system, reason = build_rocci(mirror, progress)
    if as_json:
        click.echo(json.dumps({"file": str(system)}, indent=2))
    else:
        click.echo(f"rOCCI-server: {human_size(system.stat().st_size)}\n  {system}")
    if reason:
        click.echo(f"note: it lacks Debian 11's last security updates:\n{reason}", err=True)
    if not site.rocci.enabled:
        click.echo("note: site.yml does not enable rocci, so no node will get it", err=True)


def report(found: Sequence[Image], *, as_json: bool) -> None:
    """Show images, or print their manifests as JSON."""
    if as_json:
        listed = [{"folder": str(image.folder), **asdict(image.manifest)} for image in found]
        click.echo(json.dumps(listed, indent=2))
        return
    for image in found:
        manifest = image.manifest
        if manifest.kind is Kind.CLOUD:
            title = f"Disk {manifest.release} for VMs"
        else:
            title = RELEASES[ReleaseId(manifest.release)].title
            if manifest.kind is Kind.WORKER:
                title += " for workers"
        packed = human_size(manifest.size)
        installed = human_size(manifest.unpacked)
        click.echo(f"{title} of {manifest.date[:10]}: {packed}, {installed} when installed")
        click.echo(f"  {contents(manifest, image.sha256)}")
        if vulnerabilities := summary(image.folder):
            click.echo(f"  {vulnerabilities}")
        if manifest.publisher:
            click.echo(f"  published by {manifest.publisher} on {manifest.published[:10]}")
        click.echo(f"  {image.folder}")


def contents(manifest: Manifest, sha256: str) -> str:
    """Return what is known of an image's contents: b2ct does not know the packages of all disks."""
    packages = f"{human_count(len(manifest.packages), 'package')}, " if manifest.packages else ""
    return f"{packages}SHA256 {sha256}"
