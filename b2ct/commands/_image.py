"""Helpers of `b2ct image`: build the worker and rOCCI images, and print image summaries."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict

import click

from b2ct.commands._options import print_json
from b2ct.errors import B2ctError
from b2ct.image.store import Image, Kind, Manifest
from b2ct.image.vulnerabilities import summary
from b2ct.model import RELEASES, ReleaseId, Site
from b2ct.text.console import ProgressPrinter, human_count, human_size, say


def build_worker_image(
    site: Site, release: str | None, mirror: str | None, *, as_json: bool
) -> None:
    """Build the image of the site's virtual workers, and show it."""
    from b2ct.image.workers.debian import build_worker, worker_releases

    supported_releases = worker_releases(site)
    worker_release = RELEASES[ReleaseId(release)] if release else supported_releases[0]
    if worker_release not in supported_releases:
        raise B2ctError(
            f"the site's batch queue needs workers with {supported_releases[0].title}, as its"
            " controller has",
            "leave out --release",
        )
    with ProgressPrinter(as_json=as_json, unit="%") as progress:
        image, cvmfs_error = build_worker(site, worker_release, mirror, progress)
    print_images([image], as_json=as_json)
    if cvmfs_error:
        say(
            f"note: the image has no CVMFS client: {cvmfs_error}\n"
            "  name a mirror under cvmfs.package_repository in site.yml, and build the image again"
        )


def build_rocci_system(site: Site, mirror: str | None, *, as_json: bool) -> None:
    """Build the root file system for rOCCI-server, and print the archive's path."""
    from b2ct.deploy.images import build_rocci_archive

    archive = build_rocci_archive(mirror, as_json=as_json)
    if as_json:
        print_json({"file": str(archive)})
    else:
        click.echo(f"rOCCI-server: {human_size(archive.stat().st_size)}\n  {archive}")
    if not site.rocci.enabled:
        say("note: site.yml does not enable rocci, so no node will get it")


def print_images(images: Sequence[Image], *, as_json: bool) -> None:
    """Print a summary of each image, or the manifests as JSON."""
    if as_json:
        rows = [{"folder": str(image.folder), **asdict(image.manifest)} for image in images]
        print_json(rows)
        return
    for image in images:
        manifest = image.manifest
        if manifest.kind is Kind.CLOUD:
            title = f"Disk {manifest.release} for VMs"
        else:
            title = RELEASES[ReleaseId(manifest.release)].title
            if manifest.kind is Kind.WORKER:
                title += " for workers"
        packed_size = human_size(manifest.size)
        installed_size = human_size(manifest.unpacked)
        click.echo(
            f"{title} of {manifest.date[:10]}: {packed_size}, {installed_size} when installed"
        )
        click.echo(f"  {describe_contents(manifest, image.sha256)}")
        if vulnerabilities := summary(image.folder):
            click.echo(f"  {vulnerabilities}")
        if manifest.publisher:
            click.echo(f"  published by {manifest.publisher} on {manifest.published[:10]}")
        click.echo(f"  {image.folder}")


def describe_contents(manifest: Manifest, sha256: str) -> str:
    """Return an image's SHA256, preceded by its package count if the manifest has one.

    b2ct does not know the packages of every disk image.
    """
    packages = f"{human_count(len(manifest.packages), 'package')}, " if manifest.packages else ""
    return f"{packages}SHA256 {sha256}"
