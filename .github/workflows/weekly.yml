---
name: weekly

"on":
  schedule:
    - cron: 17 2 * * 0
  workflow_dispatch:

permissions:
  contents: read

# GitHub starts bash with pipefail, so that tee hides no failure.
defaults:
  run:
    shell: bash

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        target: [lab-test, boot-test, plain-molecule-test, sanity]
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
      - name: Unload the runner's AppArmor profile of chronyd
        run: .github/unload-apparmor-profile
      - run: make ${{ matrix.target }}

  enterprise-linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: debian:12
      options: --privileged --init
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    steps:
      - name: Remove the runner's SDKs, because the VMs need 23 GB
        run: find /unused -mindepth 2 -delete
      - name: Install git, make and jq
        run: |
          apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl git jq make python3-venv
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          persist-credentials: false
      - run: make setup-test && mkdir -p build/logs
      - name: Download and verify AlmaLinux's ISO
        run: .venv/bin/b2ct base fetch almalinux-9 --json 2>&1 >build/logs/base.json | tee build/logs/fetch.log
      - name: Install and check two servers
        run: make el-test ISO="$(jq --raw-output '.[0].path' build/logs/base.json)" 2>&1 | tee build/logs/make.log
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a  # v7.0.1
        if: always()
        with:
          name: el-test
          path: |
            build/logs
            build/el-test/**/*.log
            build/el-test/*/site/site.yml

  # The repository's variables are optional; tests/opennebula/README.md describes their values.
  real:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        target:
          - real-all-features-test
          - real-appliances-test
          - real-test
          - real-year-test
          - real-services-test
          - real-grid-test
          - real-growth-test
          - real-one-server-test
          - real-sites-test
          - real-upgrade-test
    container:
      image: debian:12
      options: --privileged --init
    env:
      B2CT_TEST_OPENNEBULA_REPO: ${{ vars.OPENNEBULA_REPO || 'https://downloads.opennebula.io/repo' }}
      B2CT_TEST_OPENNEBULA_FINGERPRINT: ${{ vars.OPENNEBULA_FINGERPRINT || '0B2D385C7C9304B11A0367B905A05927906DC27C' }}
      B2CT_TEST_OPENNEBULA_IMAGE: /var/tmp/guest.qcow2
      # From appliances/os/debian/debian-13-x86_64.yaml in github.com/OpenNebula/marketplace.
      MARKETPLACE_URL: https://d24fmfybwxpuhu.cloudfront.net/debian13-7.4.0-0-20260714.qcow2
      MARKETPLACE_SHA256: 4d6180b4b1725277a7f720b105cfc6d68d3a80a89277cc0a16d65f26a4776f45
      IMAGE_URL: ${{ vars.OPENNEBULA_IMAGE_URL }}
    steps:
      - name: Install git and make
        run: |
          apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl git make python3-venv
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          persist-credentials: false
      - name: Download a guest with one-context
        run: |
          curl --fail --silent --show-error --location --retry 3 \
            --output "$B2CT_TEST_OPENNEBULA_IMAGE" "${IMAGE_URL:-$MARKETPLACE_URL}"
          [ -n "$IMAGE_URL" ] || sha256sum --check <<<"$MARKETPLACE_SHA256  $B2CT_TEST_OPENNEBULA_IMAGE"
      - name: Unload the runner's AppArmor profile of chronyd
        run: .github/unload-apparmor-profile
      - run: mkdir -p build/molecule && make ${{ matrix.target }} 2>&1 | tee build/molecule/make.log
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a  # v7.0.1
        if: always()
        with:
          name: ${{ matrix.target }}
          path: build/molecule/*.log
