---
# A time server, and a host that probes which ports the firewall opens.
all:
  children:
    outside:
      hosts:
        clock:
          ansible_host: 10.89.0.5
          test_image: debian12
          test_commands:
            - apt-get -qq -y --no-install-recommends install chrony >/dev/null
            - printf 'local stratum 8\nallow\n' >/etc/chrony/chrony.conf
            - systemctl restart chrony
