---
argument_specs:
  main:
    short_description: Publish the site's caches for proxy auto-discovery (wpad.dat)
    description:
      - Serves wpad.dat with nginx over plain HTTP, as the protocol requires.
      - Does nothing if there is no cache.
    examples: |
      - name: Publish Squid in wpad.dat
        hosts: control
        become: true
        vars:
          wpad_proxies: ["192.0.2.31:3128"]
          wpad_hosts: [deb.debian.org]
        roles:
          - b2ct.cloud.wpad
    options:
      wpad_proxies:
        type: list
        elements: str
        description: >-
          Caches as C(address:port). Clients are load-balanced over them, and try the next one if a cache does not
          respond.
      wpad_hosts:
        type: list
        elements: str
        description: >-
          Hosts that clients reach through the caches; a name with a leading dot matches the whole domain. Clients reach
          all other hosts directly, because the caches deny them.
      wpad_names:
        type: list
        elements: str
        description: Host names at which clients look for wpad.dat. Add them to DNS for the control node.
      wpad_folder:
        type: path
        description: Directory that nginx serves.
