---
# Role squid on Debian 13 and on Enterprise Linux 9, as a pair; wpad.dat from both kinds of control
# node; a distant server and its clients.
driver:
  name: default
