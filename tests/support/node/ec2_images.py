"""Images for tests of the EC2 gateway."""

from __future__ import annotations


def make_image(site, owner_client, name: str) -> int:
    """Create a shared OS image as the given user, and return its ID."""
    image_id = owner_client("one.image.allocate", f"NAME={name}\nTYPE=DATABLOCK\nSIZE=100", 1)
    site("one.image.chtype", image_id, "OS")
    site.share("image", image_id)
    return image_id


def image_owners(site, name: str) -> dict[str, str]:
    """Return the OwnerId by ImageId of the images that EC2 lists under a name."""
    images = site.boto().describe_images(Filters=[{"Name": "name", "Values": [name]}])["Images"]
    return {image["ImageId"]: image["OwnerId"] for image in images}
