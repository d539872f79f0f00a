//! An issuer that signs bearer tokens and publishes its keys.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use playmark_util::{clock::Clock, tls::crypto_provider};
use ring::{
    hmac,
    rand::SystemRandom,
    rsa::PublicKeyComponents,
    signature::{
        self, ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
        EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _, RsaEncoding, RsaKeyPair,
    },
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::{TlsAcceptor, rustls};

use crate::{Certificate, ServeCommand};

const RSA_KEY: &str = include_str!("issuer_key.pem");

/// Signs tokens with a secret or one of four private keys.
pub struct Issuer {
    secret: Vec<u8>,
    ed: Ed25519KeyPair,
    ec: EcdsaKeyPair,
    p384: EcdsaKeyPair,
}

impl Issuer {
    /// An issuer with new keys for `EdDSA`, ES256 and ES384. The secret and the RSA key are fixed.
    #[expect(clippy::new_without_default, reason = "each issuer has other keys")]
    pub fn new() -> Self {
        let random = SystemRandom::new();
        let ed = Ed25519KeyPair::generate_pkcs8(&random).expect("there is randomness");
        Self {
            secret: b"a secret of more than thirty-two bytes".to_vec(),
            ed: Ed25519KeyPair::from_pkcs8(ed.as_ref()).expect("it was made so"),
            ec: new_ec_key(&ECDSA_P256_SHA256_FIXED_SIGNING),
            p384: new_ec_key(&ECDSA_P384_SHA384_FIXED_SIGNING),
        }
    }

    /// Writes the secret with a trailing newline, like an editor.
    pub fn secret_file(&self, home: &Path) -> PathBuf {
        let file = home.join("jwt.secret");
        fs::write(&file, [&self.secret[..], b"\n"].concat()).expect("a file can be written");
        file
    }

    /// A node that accepts the tokens that are signed with the secret.
    pub fn serve(&self, home: &Path) -> ServeCommand {
        let serve = ServeCommand::new(home).with_setting("auth.audience", "playmark");
        serve.with_setting("auth.jwt_secret_file", self.secret_file(home))
    }

    /// The RSA key as a key set, after a key for encryption, which issuers such as Keycloak list too.
    pub fn rsa_keys(id: &str) -> Value {
        let PublicKeyComponents::<Vec<u8>> { n, e } = rsa_key().public().into();
        json!({"keys": [
            {"kty": "RSA", "kid": "other", "use": "enc", "alg": "RSA-OAEP", "n": encode(&n), "e": encode(&e)},
            {"kty": "RSA", "kid": id, "use": "sig", "n": encode(&n), "e": encode(&e)},
        ]})
    }

    /// The RSA key as a certificate, as Firebase publishes it.
    pub fn rsa_certificates(id: &str) -> Value {
        let key = rcgen::KeyPair::from_pem(RSA_KEY).expect("it is a key");
        json!({id: rcgen::CertificateParams::default().self_signed(&key).expect("it signs itself").pem()})
    }

    /// The public keys with these key ids.
    pub fn keys(&self, ed: &str, ec: &str) -> Value {
        let point = self.ec.public_key().as_ref();
        json!({"keys": [
            {"kty": "OKP", "crv": "Ed25519", "kid": ed, "x": encode(self.ed.public_key().as_ref())},
            {"kty": "EC", "crv": "P-256", "kid": ec, "alg": "ES256", "use": "sig",
             "x": encode(&point[1..33]), "y": encode(&point[33..])},
        ]})
    }

    /// The key for ES384, as a key set.
    pub fn p384_keys(&self, id: &str) -> Value {
        let (x, y) = self.p384.public_key().as_ref()[1..].split_at(48);
        json!({"keys": [{"kty": "EC", "crv": "P-384", "kid": id, "x": encode(x), "y": encode(y)}]})
    }

    /// Signs claims with a key id in the header.
    pub fn sign(&self, algorithm: &str, key: &str, claims: &Value) -> String {
        let header = json!({"alg": algorithm, "kid": key});
        let message = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        let bytes = message.as_bytes();
        let signature = match algorithm {
            "EdDSA" => self.ed.sign(bytes).as_ref().to_vec(),
            "ES256" => self.ec.sign(&SystemRandom::new(), bytes).expect("a key that signs").as_ref().to_vec(),
            "ES384" => {
                self.p384.sign(&SystemRandom::new(), bytes).expect("a key that signs").as_ref().to_vec()
            }
            "RS256" => sign_rsa(&signature::RSA_PKCS1_SHA256, bytes),
            "RS384" => sign_rsa(&signature::RSA_PKCS1_SHA384, bytes),
            "RS512" => sign_rsa(&signature::RSA_PKCS1_SHA512, bytes),
            "PS256" => sign_rsa(&signature::RSA_PSS_SHA256, bytes),
            "PS384" => sign_rsa(&signature::RSA_PSS_SHA384, bytes),
            "PS512" => sign_rsa(&signature::RSA_PSS_SHA512, bytes),
            _ => hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.secret), bytes).as_ref().to_vec(),
        };
        format!("{message}.{}", encode(signature))
    }
}

fn new_ec_key(algorithm: &'static EcdsaSigningAlgorithm) -> EcdsaKeyPair {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("there is randomness");
    EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).expect("it was made so")
}

fn sign_rsa(encoding: &'static dyn RsaEncoding, message: &[u8]) -> Vec<u8> {
    let key = rsa_key();
    let mut signature = vec![0; key.public().modulus_len()];
    key.sign(encoding, &SystemRandom::new(), message, &mut signature).expect("it signs");
    signature
}

fn rsa_key() -> RsaKeyPair {
    let der = PrivateKeyDer::from_pem_slice(RSA_KEY.as_bytes()).expect("it is a key");
    RsaKeyPair::from_pkcs8(der.secret_der()).expect("it is an RSA key")
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Claims for one hour of playing as `ada`.
pub fn ada_claims() -> Value {
    let expires_s = Clock::wall().as_ms() / 1_000 + 3_600;
    json!({"sub": "ada@example", "aud": "playmark", "exp": expires_s, "scope": "play", "profiles": ["ada"]})
}

/// An HTTPS server with a changeable response for the keys, and the metadata of an OpenID provider.
pub struct JwksServer {
    address: SocketAddr,
    /// The CA file that verifies the server.
    pub ca: PathBuf,
    /// Responses by path. Other paths get none.
    responses: Arc<Mutex<BTreeMap<String, String>>>,
    requests: Arc<AtomicUsize>,
}

impl JwksServer {
    /// Starts a server on a free port, with its certificate in this directory.
    pub async fn start(home: &Path) -> Self {
        let Certificate { chain: ca, key } = Certificate::create(home);
        let chain = vec![CertificateDer::from_pem_file(&ca).expect("a certificate")];
        let key = PrivateKeyDer::from_pem_file(key).expect("a key");
        let config = rustls::ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .expect("it has them")
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .expect("they belong together");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let server = Self {
            address: listener.local_addr().expect("it listens"),
            ca,
            responses: Arc::default(),
            requests: Arc::default(),
        };
        let responses = Arc::clone(&server.responses);
        let requests = Arc::clone(&server.requests);
        let acceptor = TlsAcceptor::from(Arc::new(config));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let mut request = [0; 4_096];
                let Ok(count) = stream.read(&mut request).await else { continue };
                let request = String::from_utf8_lossy(&request[..count]);
                let path = request.split(' ').nth(1).unwrap_or_default();
                requests.fetch_add(1, Ordering::Relaxed);
                let message = responses.lock().unwrap_or_else(PoisonError::into_inner).get(path).cloned();
                let message = message.unwrap_or_default();
                let _ = stream.write_all(message.as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        server
    }

    /// The URL of the keys.
    pub fn url(&self) -> String {
        format!("https://localhost:{}/keys", self.address.port())
    }

    /// The configuration of a node that fetches its keys here.
    pub fn config(&self) -> String {
        let url = self.url();
        let ca = self.ca.display();
        format!("auth = {{ jwks_url = '{url}', jwks_ca_file = '{ca}', audience = 'playmark' }}\n")
    }

    /// Moves an `https` URL to this server.
    pub fn replace_host(&self, url: &str) -> String {
        format!("https://localhost:{}{}", self.address.port(), path_of(url))
    }

    /// Publishes the metadata of an issuer on this server, which name the URL of the keys.
    pub fn publish_metadata(&self, issuer: &str) {
        let path = format!("{}/.well-known/openid-configuration", path_of(issuer).trim_end_matches('/'));
        self.respond(&path, "200 OK", &json!({"issuer": issuer, "jwks_uri": self.url()}).to_string());
    }

    /// Sets the response for the keys.
    pub fn set_response(&self, status: &str, body: &str) {
        self.respond("/keys", status, body);
    }

    fn respond(&self, path: &str, status: &str, body: &str) {
        let length = body.len();
        let message =
            format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
        self.responses.lock().unwrap_or_else(PoisonError::into_inner).insert(path.to_owned(), message);
    }

    /// Number of requests so far.
    pub fn request_count(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }
}

fn path_of(url: &str) -> &str {
    let rest = url.strip_prefix("https://").expect("an https URL");
    rest.find('/').map_or("", |slash| &rest[slash..])
}
