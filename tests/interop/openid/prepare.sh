# Installs the package that provider.mjs needs, once.
prepare_openid() {
  local package=oidc-provider@9.16.1 home=$PLAYMARK_CACHE/openid
  export OPENID_PACKAGES=$home
  install_tools npm
  if [ "$(cat "$home/stamp" 2>/dev/null)" != "$package" ]; then
    say "installing $package into $home …"
    rm -rf "$home"
    mkdir -p "$home"
    npm install --prefix "$home" --silent --no-audit --no-fund --ignore-scripts "$package"
    # Last, so that an interrupted installation never looks complete.
    printf '%s\n' "$package" >"$home/stamp"
  fi
}
