"""Download the cloud images that a deployment needs."""

from __future__ import annotations

import shlex
from collections.abc import Collection

from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.load import LoadedSite
from b2ct.model.opennebula.cloud import WORKER_IMAGE
from b2ct.opennebula.images import fetch_image
from b2ct.text.console import ProgressPrinter, say


def fetch_images(loaded: LoadedSite, image_ids: Collection[str]) -> None:
    """Download cloud images.

    :raises ProblemsError: with every image that cannot be downloaded.
    """
    problems: list[Problem] = []
    for image_id in image_ids:
        if image_id == WORKER_IMAGE:
            # Not an error: OpenNebula may have the image but be down. The stage checks again.
            say(
                "note: OpenNebula needs the image for workers, which is not built yet\n"
                "  build it, and deploy again:"
                f" b2ct image build {shlex.quote(str(loaded.path.parent))} --worker"
            )
            continue
        try:
            with ProgressPrinter() as progress:
                fetch_image(loaded.site, image_id, progress)
        except ProblemsError as error:
            problems += error.problems
        except B2ctError as error:
            problems.append(Problem(image_id, 0, error.message, error.hint))
    if problems:
        raise ProblemsError(problems)
