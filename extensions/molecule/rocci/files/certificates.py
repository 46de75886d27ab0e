"""Write a server and a client certificate, with their CAs, into the folder given as argument."""

import sys
from pathlib import Path

import trustme

folder = Path(sys.argv[1])
folder.mkdir(parents=True)
server_ca = trustme.CA()
client_ca = trustme.CA()
server_cert = server_ca.issue_cert("cloud.scenario.example.org")
server_cert.private_key_pem.write_to_path(str(folder / "key.pem"))
server_cert.cert_chain_pems[0].write_to_path(str(folder / "fullchain.pem"))
server_ca.cert_pem.write_to_path(str(folder / "server.pem"))
client_ca.cert_pem.write_to_path(str(folder / "clients.pem"))
client_cert = client_ca.issue_cert("alice@example.org")
client_cert.private_key_and_cert_chain_pem.write_to_path(str(folder / "user.pem"))
