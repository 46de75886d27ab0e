"""Images for plain `molecule`: the official distribution images plus systemd, SSH and Python."""

from __future__ import annotations

import hashlib
import os
import re

from tests.containers.engine import Engine, ScenarioError
from tests.containers.places import RECIPES

DEFAULT_IMAGES = {"debian12": "debian:12", "debian13": "debian:13", "el9": "almalinux:9"}


def base_image(name: str) -> str:
    """Return the image that the user has chosen for a release, or else the official one."""
    image = os.environ.get(f"B2CT_IMAGE_{name}") or DEFAULT_IMAGES.get(name)
    if not image:
        raise ScenarioError(f"There is no default image for {name}; set B2CT_IMAGE_{name}.")
    return image


def pull(engine: Engine, name: str) -> None:
    """Download a release's base image unless the engine has it."""
    image = base_image(name)
    if engine.image_id(image):
        return
    try:
        engine.run("pull", image)
    except ScenarioError as error:
        scenario = os.environ["MOLECULE_SCENARIO_NAME"]
        raise ScenarioError(
            f"The image {image} is not available. Set B2CT_IMAGE_{name} to another image, or build"
            f" the images locally: sudo make molecule SCENARIO={scenario}\n{error}"
        ) from None


def bootable(engine: Engine, name: str) -> str:
    """Return the image that containers start from; it is built once for each base and recipe."""
    base = base_image(name)
    packages = re.findall(r"^\w\S*", (RECIPES / "debian-base.txt").read_text(), re.M)
    command = ["sh", "-c", (RECIPES / "official-shape.sh").read_text(), "sh", *packages]
    digest = hashlib.sha256(repr((engine.image_id(base), command)).encode()).hexdigest()
    image = f"localhost/b2ct-molecule/{name}:{digest[:16]}"
    if not engine.image_id(image):
        builder = engine.run("create", "--pull=never", f"--label={engine.label}", base, *command)
        try:
            engine.run("start", "--attach", builder)
            # A container that the user starts from this image must not inherit the label.
            engine.run("commit", "--change=LABEL b2ct.session=none", builder, image)
        finally:
            engine.remove(builder)
    return image
