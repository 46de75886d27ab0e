"""Images for tests of the EC2 gateway."""

from __future__ import annotations


def make_image(site, owner, name: str) -> int:
    number = owner("one.image.allocate", f"NAME={name}\nTYPE=DATABLOCK\nSIZE=100", 1)
    site("one.image.chtype", number, "OS")
    site.share("image", number)
    return number


def image_owners(site, name: str) -> dict[str, str]:
    found = site.boto().describe_images(Filters=[{"Name": "name", "Values": [name]}])["Images"]
    return {image["ImageId"]: image["OwnerId"] for image in found}
