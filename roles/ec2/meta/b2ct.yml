hosts: alone
includes: [companion]
packages: {python3-botocore: true, python3-cryptography: true}
