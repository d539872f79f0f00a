// The login of the tutorial's reader. Serves https://login.example.net with the certificate in the working
// directory, logs Ada in, and writes her access token to ada.token.

import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";

import { createProvider, logIn } from "../interop/openid/provider.mjs";

const ISSUER = "https://login.example.net";

const tls = { cert: readFileSync("fullchain.pem"), key: readFileSync("privkey.pem") };
await once(createServer(tls, createProvider(ISSUER).callback()).listen(443, "0.0.0.0"), "listening");
const tokens = await logIn(ISSUER, "ada", "https://playmark.example.net", "openid play");
writeFileSync("ada.token", tokens.access_token);
