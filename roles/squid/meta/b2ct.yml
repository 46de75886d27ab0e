hosts: alone
packages: {__squid_flavours.distribution.packages: true}
