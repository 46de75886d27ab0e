---
argument_specs:
  main:
    short_description: Leave the updates of some packages to b2ct update
    description:
      - Keeps nightly updates, apt and dnf from replacing installed packages. New packages can still be installed.
      - The cluster roles use it for packages whose scripts would kill VMs or move services.
      - C(b2ct update) updates them after it has drained the node.
    examples: |
      - name: Hold the packages of Open vSwitch
        hosts: all
        become: true
        vars:
          package_hold_sources: [openvswitch]
        roles:
          - b2ct.cloud.package_hold
    options:
      package_hold_name:
        type: str
        description: The name of this list, of letters, digits and hyphens. It replaces a list of the same name.
      package_hold_sources:
        type: list
        elements: str
        description: Names of source packages, which may contain shell wildcards. All their binary packages are held.
