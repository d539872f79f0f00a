# Prepares a machine to build and run Playmark. cluster/up, tests/run and other scripts source this
# file.
#
# It needs bash, git and a Rust toolchain. It installs or names a C++ compiler and libclang, which the
# C libraries need. RocksDB takes as long to compile as all the rest. So it is compiled once
# for all clones of this user, and each clone starts with the dependencies that another one has
# compiled.
#
# What cluster/up and the basic steps of tests/run call must also work on macOS, with bash 3.2 and BSD tools.
#
#   PLAYMARK_CACHE     shared files                           default: $HOME/.cache/playmark
#   CARGO_TARGET_DIR   build folder of this clone             default: target
#   ROCKSDB_LIB_DIR    folder of a RocksDB library to link    default: compile one into the cache

playmark_root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd -P)

# absolute PATH: prints a path that stays valid when a script changes its folder.
absolute() { if [[ $1 = /* ]]; then printf '%s' "$1"; else printf '%s' "$PWD/$1"; fi; }

PLAYMARK_CACHE=$(absolute "${PLAYMARK_CACHE:-$HOME/.cache/playmark}")
CARGO_TARGET_DIR=$(absolute "${CARGO_TARGET_DIR:-$playmark_root/target}")
export PLAYMARK_CACHE CARGO_TARGET_DIR

# curl, Python and others would send even requests for this machine to a proxy.
no_proxy=${no_proxy:-${NO_PROXY:-}}
[[ $no_proxy = '*' || $no_proxy = localhost,127.0.0.1,* ]] || no_proxy=localhost,127.0.0.1,::1${no_proxy:+,$no_proxy}
export no_proxy NO_PROXY=$no_proxy

is_linux() { [ "$(uname -s)" = Linux ]; }
say() { printf '%s\n' "$*" >&2; }
fail() { say "$*"; exit 1; }

. "$playmark_root/cluster/scripts/rocksdb.sh"

# Runs cargo in this workspace, from any folder.
cargo_here() { (cd "$playmark_root" && cargo "$@"); }

# timed WHAT COMMAND…: runs a command and prints its duration.
timed() {
  local what=$1 began=$SECONDS
  shift
  "$@" || return
  say "$what: $((SECONDS - began)) s"
}

# The packages of this repository. Clones never share their compiled files, because cargo detects
# changed sources only by their age.
own_packages='(playmark|playmark-[a-z]+|bugs|cluster|simulations|bench|load|rivals|fuzz|harness|pages)'

# link_dependencies FROM TO: hard-links the compiled dependencies of one build folder into another.
link_dependencies() {
  local from=$1 to=$2 unit
  for unit in "$from"/{debug,optimised,simulation}/build/*/*; do
    unit=${unit#"$from"/}
    [[ -d $from/$unit && ! $unit =~ /build/$own_packages/ ]] || continue
    mkdir -p "$to/$unit"
    # `fingerprint` must come first, because a concurrent build writes it after the files that it describes.
    # That build may also remove a file. Cargo compiles whatever is missing.
    cp -aln "$from/$unit"/* "$to/$unit" 2>/dev/null || true
  done
}

# Checks that hard links work between this clone and the cache. They cannot cross mounts.
can_link_to_cache() {
  local probe=link-probe.$$ status=0
  mkdir -p "$CARGO_TARGET_DIR" "$PLAYMARK_CACHE"
  : >"$CARGO_TARGET_DIR/$probe"
  cp -l "$CARGO_TARGET_DIR/$probe" "$PLAYMARK_CACHE/$probe" 2>/dev/null || status=1
  rm -f "$CARGO_TARGET_DIR/$probe" "$PLAYMARK_CACHE/$probe"
  return $status
}

# Names the dependencies and the compiler. A clone with others starts empty, so that old files do not pile up.
dependency_stamp() { cat "$playmark_root/Cargo.lock" <(rustc --version) | cksum; }

# Links dependencies that another clone has compiled into a new clone.
prepare_builds() {
  local shared=$PLAYMARK_CACHE/dependencies
  if [ ! -d "$CARGO_TARGET_DIR/debug" ] && [ "$(cat "$shared/stamp" 2>/dev/null)" = "$(dependency_stamp)" ]; then
    link_dependencies "$shared" "$CARGO_TARGET_DIR"
  fi
}

# Shares the compiled dependencies of this clone with new clones.
#
# They replace those of any other clone. Two clones can compile a crate into different files of the same name, and
# rustc refuses a crate that was compiled against the other file.
share_dependencies() {
  local shared=$PLAYMARK_CACHE/dependencies new
  if ! can_link_to_cache; then
    say "note: new clones will compile their own dependencies: cannot hard-link to $PLAYMARK_CACHE"
    return
  fi
  new=$(mktemp -d "$shared.XXXXXX")
  mkdir "$new/dependencies"
  link_dependencies "$CARGO_TARGET_DIR" "$new/dependencies"
  dependency_stamp >"$new/dependencies/stamp"
  rm -rf "$shared"
  # The move fails if another clone was faster.
  mv "$new/dependencies" "$PLAYMARK_CACHE" 2>/dev/null || true
  rm -rf "$new"
}

# prepare_python FOLDER REQUIREMENTS: installs Python packages into a folder, once.
prepare_python() {
  local home=$1 stamp
  stamp=$(python3 --version 2>&1; cat "$2")
  [ "$(cat "$home/stamp" 2>/dev/null)" != "$stamp" ] || return 0
  python3 -c 'import ensurepip, venv' 2>/dev/null || install_packages python3-venv
  say "installing packages from $2 into $home …"
  rm -rf "$home"
  python3 -m venv "$home"
  "$home/bin/pip" install --quiet --disable-pip-version-check --requirement "$2"
  # Last, so that an interrupted installation never looks complete.
  printf '%s\n' "$stamp" >"$home/stamp"
}

# Installs Node.js and npm from conda-forge, unless they are recent enough. Debian's are not.
prepare_nodejs() {
  local major=26
  if command -v npm >/dev/null && [ "$(node --print 'parseInt(process.versions.node)')" -ge $major ]; then return; fi
  command -v micromamba >/dev/null || fail "missing: Node.js $major or later, with npm. Get both from https://nodejs.org"
  prepare_conda nodejs "nodejs=$major"
}

# prepare_npm FOLDER [PACKAGE…]: installs npm packages into a folder, once. Without names, installs those of its
# package.json. npm itself would ask the registry each time, and wait for minutes without a network.
prepare_npm() {
  local home=$1 stamp
  shift
  if [ $# -gt 0 ]; then stamp=$*; else stamp=$(cat "$home/package.json"); fi
  export npm_config_update_notifier=false
  [ "$(cat "$home/node_modules/stamp" 2>/dev/null)" != "$stamp" ] || return 0
  say "installing ${*:-the packages of package.json} into $home (npm) …"
  rm -rf "$home/node_modules"
  mkdir -p "$home"
  npm install --prefix "$home" --loglevel error --no-audit --no-fund --no-save --no-package-lock --ignore-scripts "$@" >&2
  # Last, so that an interrupted installation never looks complete.
  printf '%s\n' "$stamp" >"$home/node_modules/stamp"
}

# Installs missing tools and libraries, or prints the command that installs them.
prepare_machine() {
  if ! command -v cargo >/dev/null && [ -x "$HOME/.cargo/bin/cargo" ]; then PATH=$HOME/.cargo/bin:$PATH; fi
  command -v cargo >/dev/null || fail "no Rust toolchain found: install one from https://rustup.rs and run this again"
  if is_linux; then
    prepare_linux_compilers
  else
    xcode-select --print-path >/dev/null 2>&1 || ask_to_install "a C++ compiler and libclang" "xcode-select --install"
  fi
  prepare_builds
}

# Installs a C++ compiler and libclang on Debian and Ubuntu. On other distributions, prints the command.
prepare_linux_compilers() {
  local missing=() what="a C++ compiler or libclang"
  { command -v cc && command -v c++; } >/dev/null || missing+=(g++)
  have_libclang || missing+=(libclang-dev)
  if [ ${#missing[@]} = 0 ]; then
    return
  elif command -v apt-get >/dev/null; then
    install_packages "${missing[@]}"
  elif command -v dnf >/dev/null; then
    ask_to_install "$what" "sudo dnf install gcc-c++ clang-devel"
  elif command -v pacman >/dev/null; then
    ask_to_install "$what" "sudo pacman -S --needed gcc clang"
  elif command -v zypper >/dev/null; then
    ask_to_install "$what" "sudo zypper install gcc-c++ clang-devel"
  else
    fail "missing: $what. Install both and run this again. If libclang is installed, set LIBCLANG_PATH to its folder."
  fi
}

# ask_to_install WHAT COMMAND: exits, and prints the command that installs something.
ask_to_install() {
  fail "missing: $1. Run this command and try again:
  $2"
}

# Checks for libclang, and for clang's headers (stddef.h …), which RocksDB's header includes.
have_libclang() {
  [ -z "${LIBCLANG_PATH:-}" ] || return 0
  compgen -G '/usr/lib/llvm*/lib/libclang[-.]*so*' >/dev/null || compgen -G '/usr/lib*/libclang[-.]*so*' >/dev/null ||
    compgen -G '/usr/lib/*-linux-gnu/libclang[-.]*so*' >/dev/null || return 1
  compgen -G '/usr/lib*/llvm*/lib/clang/*/include/stddef.h' >/dev/null ||
    compgen -G '/usr/lib*/clang/*/include/stddef.h' >/dev/null
}

# install_packages NAME…: installs Debian packages. On a terminal, it asks first. Without one, it cannot ask for
# a password: if one is needed, it prints the command and exits.
install_packages() {
  [ $# -gt 0 ] || return 0
  local as_root=()
  [ "$(id -u)" = 0 ] || as_root=(sudo)
  command -v apt-get >/dev/null ||
    fail "missing: $*. Install your distribution's equivalents of these Debian packages and try again."
  local command="sudo apt-get update && sudo apt-get install -y --no-install-recommends $*"
  [ "$(id -u)" = 0 ] || command -v sudo >/dev/null || ask_to_install "$*" "$command"
  if [ -t 0 ]; then
    confirm "Install these system packages with apt-get: $*?" || ask_to_install "$*" "$command"
  else
    [ "$(id -u)" = 0 ] || sudo -n true 2>/dev/null || ask_to_install "$*" "$command"
  fi
  say "installing $* (apt-get) …"
  # With a lock, because apt-get fails while another step of the tests runs it.
  ${as_root[@]+"${as_root[@]}"} env DEBIAN_FRONTEND=noninteractive flock --close /etc/apt sh -c \
    'apt-get update -qq && apt-get install -y -qq --no-install-recommends "$@" >/dev/null' sh "$@" >&2 ||
    fail "apt-get failed. Install these and run this again: $*"
}

# confirm QUESTION: asks on the terminal, also if the output goes to a file.
confirm() {
  local answer
  printf '%s [y/N] ' "$1" >/dev/tty
  read -r answer && [[ $answer = [yY]* ]]
}

# install_tools TOOL[:PACKAGE]…: installs the Debian packages of missing programs.
install_tools() {
  local tool missing=()
  for tool in "$@"; do command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}"); done
  install_packages ${missing[@]+"${missing[@]}"}
}

# prepare_conda NAME PACKAGE…: installs programs of conda-forge into a folder of the cache, once, and adds them to
# PATH. A package may have a version: `rclone=1.73`.
prepare_conda() {
  local name=$1 home=$PLAYMARK_CACHE/conda/$1
  shift
  mkdir -p "$PLAYMARK_CACHE/conda"
  (
    # Clones share the cache, and may need the same programs at the same time.
    flock 9
    [ "$(cat "$home/stamp" 2>/dev/null)" != "$*" ] || exit 0
    command -v micromamba >/dev/null || fail "missing: micromamba, needed for these conda-forge packages: $*"
    say "installing $* into $home …"
    rm -rf "$home"
    micromamba create --yes --quiet --prefix "$home" --channel conda-forge "$@" >&2 || exit
    # Last, so that an interrupted installation never looks complete.
    printf '%s\n' "$*" >"$home/stamp"
  ) 9>"$home.lock" || fail "cannot install the programs for $name"
  export PATH=$home/bin:$PATH
}

# prepare_rust_tool NAME VERSION: installs a program from crates.io into the cache, and adds it to PATH.
# conda-forge has it compiled. Without micromamba, compiling it takes minutes, once.
prepare_rust_tool() {
  local name=$1 version=$2 home=$PLAYMARK_CACHE/$1/$2
  if command -v micromamba >/dev/null; then
    prepare_conda "$name" "$name=$version"
    return
  fi
  export PATH=$home/bin:$PATH
  # Not a program elsewhere on PATH, which may have another version.
  [ ! -x "$home/bin/$name" ] || return 0
  say "installing $name $version into $home …"
  cargo install --locked --root "$home" --version "$version" "$name"
}

# prepare_component COMMAND COMPONENT: adds a component to a minimal toolchain, if cargo lacks its command.
prepare_component() { cargo "$1" --version >/dev/null 2>&1 || rustup component add "$2"; }

# find_llvm_tool NAME: prints the path of a program such as llvm-cov for rustc's version of LLVM, and installs it if
# necessary.
find_llvm_tool() {
  local major bundled
  major=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
  bundled=$(rustc --print sysroot)/lib/rustlib/$(rustc --print host-tuple)/bin/$1
  command -v "$bundled" || command -v "$1-$major" || {
    rustup component add llvm-tools >&2 || install_packages "llvm-$major"
    command -v "$bundled" || command -v "$1-$major"
  }
}

# Installs cargo-deny, which checks dependencies.
prepare_cargo_deny() { prepare_rust_tool cargo-deny 0.19.0; }

# Installs actionlint and ShellCheck, which check the workflows and the scripts.
prepare_linters() { prepare_conda workflows actionlint=1.7 shellcheck=0.11; }

# Installs Helm, which packs and installs the chart.
prepare_helm() { prepare_conda helm kubernetes-helm=4.2; }

# Installs mdBook, which builds the documentation.
prepare_mdbook() { prepare_rust_tool mdbook 0.5.2; }

# build_and_run_cluster ARGUMENT…: builds the node and the local cluster, and replaces this shell with the latter.
build_and_run_cluster() {
  prepare_machine
  prepare_rocksdb
  say "building Playmark: 2 to 6 minutes the first time …"
  # Without `-p`, cargo selects the same features as for plain `cargo build` and `cargo test`.
  timed Playmark cargo_here build --locked --bin playmark --bin cluster
  share_dependencies
  exec "$CARGO_TARGET_DIR/debug/cluster" "$@"
}
