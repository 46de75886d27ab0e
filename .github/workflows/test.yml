---
# The jobs run in Debian, whose packages the tests need. The containers are privileged, because
# tests create namespaces and containers of their own.
name: test

"on":
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    name: ${{ matrix.target }}, Python ${{ matrix.python }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        # The oldest ansible-core does not run on Python 3.13.
        include:
          - {debian: 12, python: "3.11", target: check-oldest}
          - {debian: 12, python: "3.11", target: test}
          - {debian: 12, python: "3.11", target: integration-test}
          - {debian: 13, python: "3.13", target: check}
          - {debian: 13, python: "3.13", target: check-newest}
          - {debian: 12, python: "3.11", target: slow-test}
    container:
      image: debian:${{ matrix.debian }}
      options: --privileged --init
    steps:
      - name: Install git and make
        run: |
          apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl git make python3-venv
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          persist-credentials: false
      - name: Unload the runner's AppArmor profile of chronyd
        run: .github/unload-apparmor-profile
      - run: make ${{ matrix.target }} PYTHON=python${{ matrix.python }}

  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: debian:12
    steps:
      - name: Install git and make
        run: |
          apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl git make python3-venv
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          persist-credentials: false
      - name: Install micromamba, which installs actionlint
        uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476  # v3.0.0
        with:
          init-shell: none
      - run: make workflow-test

  molecule:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # All but first_*, which need OpenNebula's real packages: see weekly.yml.
        scenario:
          - base
          - batch
          - ceph_client
          - cluster
          - companions
          - cvmfs_client
          - galera
          - galera_conversion
          - grid
          - kills
          - mariadb
          - monitoring
          - network
          - network_ha
          - opennebula
          - opennebula_classic
          - opennebula_cloud
          - pacemaker
          - plain
          - precheck
          - qdevice
          - released
          - rocci
          - site
          - squid
          - tls
          - vm_network
          - vpn
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - name: Install git and make
        run: |
          apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl git make python3-venv
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          persist-credentials: false
          # The scenario released takes the code of earlier releases from the history.
          fetch-depth: ${{ matrix.scenario == 'released' && '0' || '1' }}
      - name: Unload the runner's AppArmor profile of chronyd
        run: .github/unload-apparmor-profile
      - run: make molecule SCENARIO=${{ matrix.scenario }}

  # With the official images, so on real Enterprise Linux.
  plain-molecule:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        engine: [podman, docker]
        scenario: [squid, mariadb]
        include:
          - {engine: docker, scenario: base}
          - {engine: docker, scenario: tls}
    env:
      B2CT_ENGINE: ${{ matrix.engine }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          persist-credentials: false
      - name: Unload the runner's AppArmor profile of chronyd
        run: sudo .github/unload-apparmor-profile
      - name: Load the bridge filter, which a container cannot do
        if: matrix.scenario == 'base'
        run: sudo modprobe br_netfilter
      - run: |
          make setup-molecule
          . .venv/bin/activate
          molecule test -s ${{ matrix.scenario }}
