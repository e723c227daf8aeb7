# shellcheck shell=bash
# Functions that install Debian packages, build the project and run its tests, for the scripts beside this file.

is_installed() {
    [[ $(dpkg-query -W -f '${Status}' "$1" 2>/dev/null || true) == "install ok installed" ]]
}

apt_get() {
    local sudo=()
    ((EUID == 0)) || sudo=(sudo)
    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 "$@" </dev/null >/dev/null
}

update_package_lists() {
    [[ -z ${has_package_lists:-} ]] || return 0
    apt_get update || echo "apt-get update failed; using the existing package lists" >&2
    has_package_lists=1
}

# Installs whichever of the named packages are missing.
install_packages() {
    local package missing=()
    for package; do
        is_installed "$package" || missing+=("$package")
    done
    ((${#missing[@]} > 0)) || return 0
    echo "installing ${missing[*]}"
    update_package_lists
    apt_get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "${missing[@]}"
}

# The same, but a package that cannot be installed does not block the others.
try_packages() {
    local package
    install_packages "$@" && return
    for package; do
        install_packages "$package" || echo "continuing without $package" >&2
    done
}

prepare_build() {
    # sudo resets PATH, so look where toolchains are usually installed.
    local home
    home=$(getent passwd "${SUDO_USER:-$(id -u)}" | cut -d: -f6) || true
    command -v swift >/dev/null || PATH=$PATH:/opt/swift/usr/bin:/usr/local/swift/usr/bin:$home/.local/share/swiftly/bin
    if ! command -v swift >/dev/null; then
        echo "swift is not on PATH: install Swift 6.2 or newer from https://www.swift.org/install" >&2
        exit 1
    fi
    local libraries=(libssl-dev liblz4-dev zlib1g-dev libcurl4-openssl-dev)
    if ! install_packages "${libraries[@]}"; then
        echo "cannot install ${libraries[*]}: run this as root, or as a user with sudo" >&2
        exit 1
    fi
    try_packages libjemalloc2
}

# Passes on a build's output, without the harmless remark that the compiler makes for each whole module. On a terminal,
# each step replaces the previous one, so that only warnings and errors stay.
show_progress() {
    local line erase=""
    while IFS= read -r line || [[ -n $line ]]; do
        [[ $line != "remark: Incremental compilation has been disabled"* ]] || continue
        if [[ -t 1 && ${TERM:-dumb} != dumb && $line =~ ^\[[0-9]+/[0-9]+\] ]]; then
            erase=$'\r\e[K'
            printf '%s%.79s' "$erase" "$line"
        else
            printf '%s%s\n' "$erase" "$line"
            erase=""
        fi
    done
    printf %s "$erase"
}

# Plain `swift build`, whose products it shares. With jemalloc and huge pages, the compiler spends less time on
# allocations and page faults. The build system is the default of Swift 6.3, not of 6.4 (docs/internals/building.md).
compile() {
    local allocator=()
    ! is_installed libjemalloc2 || allocator=(LD_PRELOAD=libjemalloc.so.2 "MALLOC_CONF=thp:always,dirty_decay_ms:-1")
    env "${allocator[@]}" swift build --build-system native "$@" 2>&1 | show_progress
    return "${PIPESTATUS[0]}"
}

# Debug information would take a quarter of the time, and the packages are stripped.
compile_release() { compile -c release -debug-info-format none "$@"; }

# The programs that the packages contain.
compile_programs() { compile_release --product vencejo && compile_release --product bench; }

# The full test run needs optimized cores. They have a folder of their own, so that .build stays quick to rebuild.
compile_optimized() {
    VENCEJO_OPTIMIZES=1 compile --scratch-path .build/optimized -debug-info-format none "$@"
}

# Runs a command in a network namespace of its own where that is permitted, so that parallel tests share no ports.
apart() {
    if unshare --net ip link set lo up 2>/dev/null; then
        unshare --net bash -c 'ip link set lo up && exec "$@"' apart "$@"
    else
        "$@"
    fi
}
