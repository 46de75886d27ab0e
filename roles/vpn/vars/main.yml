---
__vpn_echo_port: 4483
