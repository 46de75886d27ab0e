"""Use OneFlow as ``oneflow list`` does. Arguments: see ``WebClient``."""

from ..web_client import WebClient, basic_auth


def main() -> None:
    """List the services."""
    web = WebClient()
    services = web.request("GET", "/oneflow/service", headers=basic_auth(web.login))
    services.json_at("DOCUMENT_POOL")
