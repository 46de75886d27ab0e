"""List the site's images that OpenNebula has.

Arguments: those of ``OnedSession``, then optionally a JSON object with the owner of each image to
look for, by name.
"""

import json

from ..oned_session import OnedSession
from ..user_text import text_of


def main() -> None:
    """Print the names of the site's images that exist in OpenNebula, as JSON.

    An optional argument, a JSON object, has the owner of each image to look for, by name. Without
    it, all images are considered.
    """
    session = OnedSession()
    images = list(session.pool("one.imagepool.info"))
    ownership = session.ownership()
    if session.arguments:
        owners = json.loads(session.arguments[0])
    else:
        owners = {text_of(image, "NAME"): "" for image in images}
    names = []
    for name, owner in owners.items():
        if ownership.find("image", images, name, owner) is not None:
            names.append(name)
    print(json.dumps(names))
