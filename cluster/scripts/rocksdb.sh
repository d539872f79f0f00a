# Compiles RocksDB once for all clones of a user, and tells cargo where it is. prepare.sh sources this file.
#
# The scripts, plain cargo and editors must all link the same library, or each would undo the other's build. So
# its location is in cargo's configuration, and not in the environment:
#
#   .cargo/config.toml            includes the next file, if it exists
#   .cargo/rocksdb-VERSION.toml   written here, and ignored by git. Includes the next file, if it exists
#   CACHE/rocksdb/VERSION/        has the library, and a `cargo.toml` with its location
#
# After an upgrade of the crate, or without the cache, the chain ends early. Cargo then compiles RocksDB the
# slow way, instead of linking a library that is missing or does not match the bindings.

# Makes cargo link the library in ROCKSDB_LIB_DIR, or else the one in the cache, which it compiles once.
prepare_rocksdb() {
  local home settings
  home=$PLAYMARK_CACHE/rocksdb/$(rocksdb_version)
  settings=$playmark_root/.cargo/rocksdb-$(rocksdb_version).toml
  if [ -n "${ROCKSDB_LIB_DIR:-}" ]; then
    ROCKSDB_LIB_DIR=$(absolute "$ROCKSDB_LIB_DIR")
    write_file "$settings" print_link_settings "$ROCKSDB_LIB_DIR"
  elif is_linux; then
    # -O1 compiles a fifth faster than -O2. The library never leaves this machine.
    # shellcheck disable=SC2046 # Each flag is a word.
    ensure_rocksdb "$home" -O1 $(cpu_flags)
    write_file "$home/cargo.toml" print_link_settings "$home"
    write_file "$settings" echo "include = [{ path = $(toml_string "$home/cargo.toml"), optional = true }]"
  else
    # The flags below are those of Linux.
    rm -f "$settings"
    say "cargo will compile RocksDB during this clone's first build, which takes up to an hour of CPU time"
  fi
}

# Makes this script's builds link a library for packages: optimised, and independent of this processor.
prepare_portable_rocksdb() {
  ROCKSDB_LIB_DIR=$PLAYMARK_CACHE/rocksdb-portable
  # Packages require SSE 4.2 for their checksums. On ARM, RocksDB tests for the instructions at run time.
  case $(uname -m) in
    x86_64) ensure_rocksdb "$ROCKSDB_LIB_DIR" -O2 -msse4.2 ;;
    aarch64) ensure_rocksdb "$ROCKSDB_LIB_DIR" -O2 -march=armv8-a+crc+crypto ;;
    *) ensure_rocksdb "$ROCKSDB_LIB_DIR" -O2 ;;
  esac
  # Variables take precedence over cargo's configuration, even an empty RUSTFLAGS.
  export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1 RUSTFLAGS=${RUSTFLAGS:-}
}

# print_link_settings FOLDER: prints the configuration with which cargo links the library in a folder.
print_link_settings() {
  local flags
  printf '[env]\nROCKSDB_LIB_DIR = %s\n' "$(toml_string "$1")"
  if [ -e "$1/librocksdb.so" ] || [ -e "$1/librocksdb.dylib" ]; then
    # The programs must find a shared library when they start.
    flags="[\"-C\", $(toml_string "link-arg=-Wl,-rpath,$1")]"
    printf '\n[build]\nrustflags = %s\nrustdocflags = %s\n' "$flags" "$flags"
  elif [ -e "$1/librocksdb.a" ]; then
    echo 'ROCKSDB_STATIC = "1"'
  else
    fail "no librocksdb.so, .dylib or .a in $1. Fix ROCKSDB_LIB_DIR, or unset it to compile RocksDB."
  fi
}

toml_string() { printf '"%s"' "$(printf '%s' "$1" | sed 's/[\\"]/\\&/g')"; }

# write_file FILE COMMAND…: replaces a file with a command's output in one step, because cargo may be reading it.
write_file() {
  local text
  text=$("${@:2}") || exit
  printf '%s\n' "$text" >"$1.$$"
  mv "$1.$$" "$1"
}

# ensure_rocksdb HOME LEVEL FLAG…: compiles the library into a folder, unless it is there.
ensure_rocksdb() {
  local home=$1 stamp
  shift
  stamp="librocksdb-sys $(rocksdb_version) $1 ${rocksdb_flags[*]} ${*:2}"
  # Before the lock, which a build of another library can hold for minutes.
  if has_rocksdb "$home" "$stamp"; then return; fi
  # One build at a time, for all clones of this user.
  mkdir -p "$PLAYMARK_CACHE"
  exec 9>"$PLAYMARK_CACHE/rocksdb.lock"
  if command -v flock >/dev/null && ! flock -n 9; then say "waiting for another RocksDB build"; flock 9; fi
  if ! has_rocksdb "$home" "$stamp"; then timed RocksDB compile_rocksdb "$home" "$stamp" "$@"; fi
  exec 9>&-
}

# has_rocksdb HOME STAMP: whether a folder holds a complete library with these settings.
has_rocksdb() { [ "$(cat "$1/stamp" 2>/dev/null)" = "$2" ] && [ -f "$1/librocksdb.a" ]; }

rocksdb_version() {
  awk -F'"' '/^name = "librocksdb-sys"$/ { found = 1 } found && /^version/ { print $2; exit }' "$playmark_root/Cargo.lock"
}

# The defines are those of the crate's build script on Linux. Debug information would grow the
# library from 45 MB to 1.5 GB, all of which every link reads.
rocksdb_flags=(-std=c++20 -include cstdint -fPIC -ffunction-sections -fdata-sections -w -DZSTD=1 -DNDEBUG=1
  -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX
  -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)

# The processor's checksum instructions, if any.
cpu_flags() {
  local flags=()
  case $(uname -m) in
    x86_64)
      grep -qw sse4_2 /proc/cpuinfo && flags+=(-msse4.2)
      grep -qw pclmulqdq /proc/cpuinfo && flags+=(-mpclmul) ;;
    aarch64) grep -qw crc32 /proc/cpuinfo && grep -qw pmull /proc/cpuinfo && flags+=(-march=armv8-a+crc+aes+crypto) ;;
  esac
  printf '%s' "${flags[*]-}"
}

# Number of source files per compilation. RocksDB's headers cost more to compile than its code, so
# 16 files together take a quarter of the time. More files need more than 1.3 GB of memory per
# compiler.
ROCKSDB_FILES_PER_CHUNK=16

# compile_rocksdb HOME STAMP FLAG…: compiles the sources of the locked crate. Writes the stamp last,
# so that an interrupted build never looks complete.
compile_rocksdb() {
  local home=$1 stamp=$2 build=$PLAYMARK_CACHE/rocksdb-build log=$PLAYMARK_CACHE/rocksdb-build.log sources zstd part
  shift 2
  say "compiling RocksDB (once per user): 4 to 10 minutes on two cores"
  cargo_here fetch --locked --quiet || return
  sources=$(crate_folder librocksdb-sys)
  zstd=$(crate_folder zstd-sys)
  rm -rf "$build"
  mkdir -p "$home" "$build"
  grep -v '^util/build_version.cc' "$sources/rocksdb_lib_sources.txt" | split -l $ROCKSDB_FILES_PER_CHUNK -d -a 2 - "$build/part."
  for part in "$build"/part.*; do
    sed "s|^|#include \"$sources/rocksdb/|; s|[[:space:]]*$|\"|" "$part" >"$build/chunk${part##*.}.cc"
  done
  cp "$sources/build_version.cc" "$build/"
  # A separate process group (-m), so that an interrupt also ends the compilers.
  set -m
  (
    # The caller's `set -e` has no effect here, and a library without some parts would count as complete.
    cd "$build" || exit
    printf '%s\n' *.cc | xargs -P "$(compilers /)" -I{} "${CXX:-c++}" "${rocksdb_flags[@]}" "$@" \
      -I"$sources/rocksdb/include" -I"$sources/rocksdb" -I"$sources" -I"$zstd/zstd/lib" \
      -c {} -o {}.o || exit
    ar crs librocksdb.a ./*.o
  ) >"$log" 2>&1 &
  set +m
  watch_rocksdb $! "$build" || { tail -n 30 "$log" >&2; fail "cannot compile RocksDB. Full log: $log"; }
  mv "$build/librocksdb.a" "$home/librocksdb.a" || return
  printf '%s\n' "$stamp" >"$home/stamp"
  rm -rf "$build"
}

# compilers ROOT: prints the number of concurrent compilers: one per processor, if each has 1.4 GB of memory.
# ROOT is the folder with `proc` and `sys`.
compilers() {
  memory_limits_kb "$1" | sort -n |
    awk -v most="$(nproc)" 'NR == 1 { fit = int($1 / 1400000); print (fit < 1 ? 1 : fit < most ? fit : most) }'
}

# memory_limits_kb ROOT: prints the machine's available memory, and the limit of each cgroup that contains this
# process. In a container, the first figure is the host's.
memory_limits_kb() {
  local root=$1 group file
  awk '/^MemAvailable/ { print $2 }' "$root/proc/meminfo"
  awk -F : '$2 == "" || $2 == "memory" { print $3 }' "$root/proc/self/cgroup" | while read -r group; do
    while :; do
      # Versions 2 and 1 of cgroups.
      for file in "$root"/sys/fs/cgroup{"$group/memory.max","/memory$group/memory.limit_in_bytes"}; do
        [ ! -r "$file" ] || awk '$1 != "max" { printf "%.0f\n", $1 / 1024 }' "$file"
      done
      [ -n "$group" ] || break
      group=${group%/*}
    done
  done
}

# The folder where cargo has unpacked a locked crate.
crate_folder() {
  cargo_here metadata --locked --format-version 1 | grep -o "\"manifest_path\":\"[^\"]*/$1-[0-9][^\"/]*/Cargo.toml\"" |
    head -n 1 | sed 's|^"manifest_path":"||; s|/Cargo.toml"$||'
}

# watch_rocksdb PID BUILD: prints the progress. Redraws a terminal every second, else prints a line
# every 30 s.
watch_rocksdb() {
  local pid=$1 build=$2 began=$SECONDS total made next=0 spent line
  trap 'kill -- "-$pid" 2>/dev/null; exit 130' INT TERM
  total=$(find "$build" -name '*.cc' | wc -l)
  while kill -0 "$pid" 2>/dev/null; do
    spent=$((SECONDS - began))
    if [ -t 2 ] || [ "$spent" -ge "$next" ]; then
      made=$(find "$build" -name '*.o' | wc -l)
      printf -v line 'RocksDB: %d of %d parts, %d min %02d s' "$made" "$total" $((spent / 60)) $((spent % 60))
      if [ -t 2 ]; then printf '\r%s  ' "$line" >&2; else say "$line"; next=$((spent + 30)); fi
    fi
    sleep 1
  done
  if [ -t 2 ]; then printf '\n' >&2; fi
  trap - INT TERM
  wait "$pid"
}
