"""Write the certificates of the server and of a client into the folder that is the argument."""

import sys
from pathlib import Path

import trustme

folder = Path(sys.argv[1])
folder.mkdir(parents=True)
server = trustme.CA()
clients = trustme.CA()
made = server.issue_cert("cloud.scenario.example.org")
made.private_key_pem.write_to_path(str(folder / "key.pem"))
made.cert_chain_pems[0].write_to_path(str(folder / "fullchain.pem"))
server.cert_pem.write_to_path(str(folder / "server.pem"))
clients.cert_pem.write_to_path(str(folder / "clients.pem"))
user = clients.issue_cert("alice@example.org")
user.private_key_and_cert_chain_pem.write_to_path(str(folder / "user.pem"))
