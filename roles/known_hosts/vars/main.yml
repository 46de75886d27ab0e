---
__known_hosts_types:
  ed25519: ssh-ed25519
  ecdsa: ecdsa-sha2-nistp256
  rsa: ssh-rsa
__known_hosts_marker: "b2ct: the machines of this site"
