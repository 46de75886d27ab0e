---
# The keys are those of RFC 7748, section 6.1.
all:
  children:
    outside:
      hosts:
        padova:
          ansible_host: 10.89.0.5
          test_image: debian12
          test_options: [--device=/dev/net/tun]
          test_commands:
            - apt-get -qq -y --no-install-recommends install wireguard-go wireguard-tools >/dev/null
            - echo XasIfmJKikt54X+Lg4AO5m87sSkmGLb9HC+LJ/+I4Os= >/root/key
            - wireguard-go wg0 >/dev/null 2>&1
            - wg set wg0 listen-port 51820 private-key /root/key peer hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo= allowed-ips 10.213.0.0/22
            - ip address add 10.214.0.1 dev wg0 && ip link set wg0 up && ip route add 10.213.0.0/22 dev wg0
