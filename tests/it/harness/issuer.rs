//! An issuer that signs bearer tokens and publishes its keys.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use playmark::node::Clock;
use ring::{
    hmac,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::{TlsAcceptor, rustls};

use super::Certificate;

/// Signs tokens with a secret or one of two private keys.
pub(crate) struct Issuer {
    secret: Vec<u8>,
    ed: Ed25519KeyPair,
    ec: EcdsaKeyPair,
}

impl Issuer {
    pub(crate) fn new() -> Self {
        let random = SystemRandom::new();
        let ed = Ed25519KeyPair::generate_pkcs8(&random).expect("there is randomness");
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let ec = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("there is randomness");
        Self {
            secret: b"a secret of more than thirty-two bytes".to_vec(),
            ed: Ed25519KeyPair::from_pkcs8(ed.as_ref()).expect("it was made so"),
            ec: EcdsaKeyPair::from_pkcs8(algorithm, ec.as_ref(), &random).expect("it was made so"),
        }
    }

    /// Writes the secret with a trailing newline, like an editor.
    pub(crate) fn secret_file(&self, home: &Path) -> PathBuf {
        let file = home.join("jwt.secret");
        fs::write(&file, [&self.secret[..], b"\n"].concat()).expect("a file can be written");
        file
    }

    /// The public keys with these key ids.
    pub(crate) fn keys(&self, ed: &str, ec: &str) -> Value {
        let point = self.ec.public_key().as_ref();
        json!({"keys": [
            {"kty": "OKP", "crv": "Ed25519", "kid": ed, "x": encode(self.ed.public_key().as_ref())},
            {"kty": "EC", "crv": "P-256", "kid": ec, "alg": "ES256", "use": "sig",
             "x": encode(&point[1..33]), "y": encode(&point[33..])},
        ]})
    }

    /// Signs claims with a key id in the header.
    pub(crate) fn sign(&self, algorithm: &str, key: &str, claims: &Value) -> String {
        let header = json!({"alg": algorithm, "kid": key});
        let message = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        let bytes = message.as_bytes();
        let signature = match algorithm {
            "EdDSA" => self.ed.sign(bytes).as_ref().to_vec(),
            "ES256" => self.ec.sign(&SystemRandom::new(), bytes).expect("a key that signs").as_ref().to_vec(),
            _ => hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.secret), bytes).as_ref().to_vec(),
        };
        format!("{message}.{}", encode(signature))
    }
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Claims for one hour of playing as `ada`.
pub(crate) fn ada_claims() -> Value {
    let expires_s = Clock::wall().as_ms() / 1_000 + 3_600;
    json!({"sub": "ada@example", "exp": expires_s, "scope": "play", "profiles": ["ada"]})
}

/// An HTTPS server with a single, changeable response.
pub(crate) struct JwksServer {
    address: SocketAddr,
    /// The CA file that verifies the server.
    pub(crate) ca: PathBuf,
    response: Arc<Mutex<String>>,
    requests: Arc<AtomicUsize>,
}

impl JwksServer {
    pub(crate) async fn start(home: &Path) -> Self {
        let Certificate { chain: ca, key } = Certificate::create(home);
        let chain = vec![CertificateDer::from_pem_file(&ca).expect("a certificate")];
        let key = PrivateKeyDer::from_pem_file(key).expect("a key");
        let config =
            rustls::ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("it has them")
                .with_no_client_auth()
                .with_single_cert(chain, key)
                .expect("they belong together");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let server = Self {
            address: listener.local_addr().expect("it listens"),
            ca,
            response: Arc::default(),
            requests: Arc::default(),
        };
        let (response, requests) = (Arc::clone(&server.response), Arc::clone(&server.requests));
        let acceptor = TlsAcceptor::from(Arc::new(config));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                let mut request = [0; 4_096];
                if stream
                    .read(&mut request)
                    .await
                    .is_ok_and(|count| request[..count].starts_with(b"GET /keys "))
                {
                    requests.fetch_add(1, Ordering::Relaxed);
                }
                let message = response.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let _ = stream.write_all(message.as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("https://localhost:{}/keys", self.address.port())
    }

    pub(crate) fn set_response(&self, status: &str, body: &str) {
        let length = body.len();
        let message =
            format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
        *self.response.lock().unwrap_or_else(PoisonError::into_inner) = message;
    }

    /// Number of requests so far.
    pub(crate) fn request_count(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }
}
