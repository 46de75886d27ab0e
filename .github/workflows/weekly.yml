---
name: weekly

"on":
  schedule:
    - cron: 17 2 * * 0
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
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
      - run: make ${{ matrix.target }}

  # It runs if the repository has these variables; tests/opennebula/README.md describes them.
  real:
    if: vars.OPENNEBULA_REPO != ''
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
          - real-sites-test
    container:
      image: debian:12
      options: --privileged --init
    env:
      B2CT_TEST_OPENNEBULA_REPO: ${{ vars.OPENNEBULA_REPO }}
      B2CT_TEST_OPENNEBULA_FINGERPRINT: ${{ vars.OPENNEBULA_FINGERPRINT }}
      B2CT_TEST_OPENNEBULA_IMAGE: /var/tmp/guest.qcow2
      IMAGE_URL: ${{ vars.OPENNEBULA_IMAGE_URL }}
    steps:
      - name: Install git and make
        run: |
          apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl git make python3-venv
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1  # v7.0.1
        with:
          persist-credentials: false
      - run: curl --fail --silent --show-error --location --output "$B2CT_TEST_OPENNEBULA_IMAGE" "$IMAGE_URL"
      - run: make ${{ matrix.target }}
