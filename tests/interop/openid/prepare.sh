# Installs the package that provider.mjs needs, once.
prepare_openid() {
  export OPENID_PACKAGES=$PLAYMARK_CACHE/openid
  prepare_nodejs
  prepare_npm "$OPENID_PACKAGES" oidc-provider@9.17.0
}
