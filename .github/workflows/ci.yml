# The work is done by the scripts in .ci, which any other CI system can call too (docs/internals/releases.md).
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]
  # The long tests, the search for bugs, and advisories that have appeared since the last change.
  schedule: [{cron: "17 3 * * 1"}]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: swift:6.3-bookworm
      options: --init --privileged  # tests create network namespaces
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - run: git config --global --add safe.directory "$PWD"
      - if: github.event_name == 'schedule' || github.ref_type == 'tag'
        run: echo VENCEJO_THOROUGH=1 >>"$GITHUB_ENV"
      - run: .ci/run

  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: swift:6.3-bookworm
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/release dist
        env:
          RELEASE_TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - uses: actions/upload-artifact@v4
        with: {name: release, path: dist, if-no-files-found: error}

  scan:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v5
        with: {name: release, path: dist}
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/scan dist/*.cdx.json

  # docs/internals/testing.md
  search:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        # Each timeout includes the builds.
        include:
          - {command: scripts/simulate --minutes 120, timeout: 180}
          - {command: scripts/fuzz --minutes 10, timeout: 300}  # for each fuzzer
          - {command: scripts/hunt, timeout: 360}  # a build and up to ten minutes for each bug
          - {command: scripts/check-models, timeout: 20}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.timeout }}
    container:
      image: swift:6.3-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: git config --global --add safe.directory "$PWD"
      - run: ${{ matrix.command }}

  # docs/internals/testing.md#acceptance-stages
  stage:
    needs: package
    strategy:
      fail-fast: false
      matrix:
        stage: >-
          ${{ fromJSON((github.event_name == 'schedule' || github.event_name == 'workflow_dispatch')
          && '["smoke", "load", "chaos", "security"]' || '["smoke"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 340
    container:
      image: swift:6.3-bookworm
      options: --init --privileged
    defaults:
      run: {shell: bash}
    env:
      STAGE: ${{ matrix.stage }}
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/download-artifact@v5
        with: {name: release, path: .build/packages}
      - if: matrix.stage == 'security'
        uses: mamba-org/setup-micromamba@v2
      - name: Install the clients and tools of the tests
        if: matrix.stage != 'smoke'
        run: scripts/test
      - name: Measure the baseline on this runner
        continue-on-error: true  # only its figures matter, and the next step fails without them
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.ref_type == 'branch' && github.event.before || '' }}
        run: |
          git worktree add --detach ../baseline "${BASE:-$(git rev-list -1 --before='1 week ago' HEAD)}"
          source scripts/setup.sh
          prepare_build
          compile_release --package-path ../baseline --product vencejo
          .ci/stage "$STAGE" --vencejo ../baseline/.build/release/vencejo --output report/baseline
      - run: .ci/stage "$STAGE" --baseline report/baseline/report.json --sbom .build/packages/*.cdx.json --output report
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: stage-${{ matrix.stage }}
          path: report

  publish:
    if: github.ref_type == 'tag'
    needs: [test, scan, stage]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with: {name: release, path: dist}
      - run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
