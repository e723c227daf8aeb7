# The work is done in scripts/, which any other CI system can call too (docs/internals/building.md#releases).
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
      # Without npm and micromamba, the tests of many third-party clients and servers are skipped.
      - uses: actions/setup-node@v4
        with: {node-version: 22}
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none}
      - run: scripts/gate

  package:
    strategy:
      matrix:
        architecture: [amd64, arm64]
    runs-on: ${{ matrix.architecture == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 90
    container: swift:6.3-bookworm
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: git config --global --add safe.directory "$PWD"
      - name: Update the system libraries, whose versions the scan judges
        run: apt-get update && DEBIAN_FRONTEND=noninteractive apt-get upgrade -y
      - run: scripts/release dist
        env:
          RELEASE_TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - uses: actions/upload-artifact@v4
        with: {name: "release-${{ matrix.architecture }}", path: dist, if-no-files-found: error}

  image:
    needs: package
    strategy:
      matrix:
        architecture: [amd64, arm64]
    runs-on: ${{ matrix.architecture == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v5
        with: {name: "release-${{ matrix.architecture }}", path: dist}
      - run: scripts/build-image dist/vencejo-*-linux-*.tar.gz
      - uses: actions/upload-artifact@v4
        with: {name: "image-${{ matrix.architecture }}", path: dist/vencejo-image_*, if-no-files-found: error}
      - name: Check the Containerfile's build stage
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: scripts/build-image

  scan:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v5
        with: {pattern: release-*, path: dist}
      - uses: mamba-org/setup-micromamba@v2
      - run: for sbom in dist/*/*.cdx.json; do scripts/scan-dependencies "$sbom"; done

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
          - {command: scripts/find-planted-bugs, timeout: 360}  # a build and up to ten minutes for each bug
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
      - if: failure() && contains(matrix.command, 'fuzz')
        uses: actions/upload-artifact@v4
        with: {name: fuzzing-findings, path: .build/fuzzing/*/findings, include-hidden-files: true}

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
        with: {name: release-amd64, path: .build/packages}
      - if: matrix.stage == 'security'
        uses: mamba-org/setup-micromamba@v2
      - name: Install the clients and tools of the tests
        if: matrix.stage != 'smoke'
        run: scripts/test
      - name: Choose the baseline
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.ref_type == 'branch' && github.event.before || '' }}
        run: |
          # A first or forced push names no commit of this clone, and a new repository has none that is a week old.
          git cat-file -e "$BASE^{commit}" 2>/dev/null || BASE=$(git rev-list -1 --before='1 week ago' HEAD)
          echo "BASELINE=$BASE" >>"$GITHUB_ENV"
      - name: Measure the baseline on this runner
        if: env.BASELINE != ''
        continue-on-error: true  # only its figures matter, and the next step fails without them
        run: |
          git worktree add --detach ../baseline "$BASELINE"
          source scripts/setup.sh
          prepare_build
          compile_release --package-path ../baseline --product vencejo
          scripts/check-acceptance "$STAGE" --vencejo ../baseline/.build/release/vencejo --output report/baseline
      - run: >-
          scripts/check-acceptance "$STAGE" ${BASELINE:+--baseline report/baseline/report.json}
          --sbom .build/packages/*.cdx.json --output report
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: stage-${{ matrix.stage }}
          path: report

  publish:
    if: github.ref_type == 'tag'
    needs: [test, image, scan, stage]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with: {pattern: "{release,image}-*", path: parts}
      - name: Gather the files of both architectures
        run: |
          mv parts/release-amd64 dist
          mv parts/release-arm64/*.{deb,tar.gz} parts/image-*/* dist
          mv parts/release-arm64/*.cdx.json "dist/vencejo-${GITHUB_REF_NAME#v}-arm64.cdx.json"
          cd dist
          sha256sum vencejo* Package.resolved >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
