---
iptables-nft:
  from: [iptables]
  provides: [iptables]
  links:
    /usr/sbin/iptables: xtables-nft-multi
    /usr/sbin/iptables-restore: xtables-nft-multi
    /usr/sbin/iptables-save: xtables-nft-multi
    /usr/sbin/ip6tables: xtables-nft-multi
    /usr/sbin/ip6tables-restore: xtables-nft-multi
    /usr/sbin/ip6tables-save: xtables-nft-multi
ipset:
  from: [ipset]
