# Installs the package that provider.mjs needs, once.
prepare_openid() {
  export OPENID_PACKAGES=$PLAYMARK_CACHE/openid
  install_tools npm
  prepare_npm "$OPENID_PACKAGES" oidc-provider@9.16.1
}
