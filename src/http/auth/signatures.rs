//! Verifies token signatures with *ring*.
//!
//! jsonwebtoken has two built-in providers. One adds a second C library, and the RSA of the other
//! is not constant-time. *ring* is already a dependency for TLS, and supports all these algorithms.

use jsonwebtoken::{
    Algorithm, DecodingKey, DecodingKeyKind, EncodingKey,
    crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils},
    errors::{ErrorKind, new_error},
    signature::{self, Verifier},
};
use ring::{error::Unspecified, hmac, signature as ring_signature};

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: reject_signing,
    verifier_factory: verifier,
    key_utils: KeyUtils::new_unimplemented(),
};

/// Installs the provider for the whole process.
pub(super) fn install() {
    // Fails if it is already installed. There is no other provider.
    let _ = PROVIDER.install_default();
}

/// The algorithms of RSA keys. The type of any other key allows only one.
pub(super) const RSA_ALGORITHMS: &[Algorithm] = &[
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

/// The algorithms of all public keys, for messages.
pub(super) const PUBLIC_KEY_ALGORITHMS: &str = "RS256 to RS512, PS256 to PS512, ES256, ES384 or EdDSA";

/// Whether the node can verify signatures of this algorithm.
pub(super) fn is_supported(algorithm: Algorithm) -> bool {
    matches!(algorithm, Algorithm::HS256 | Algorithm::ES256 | Algorithm::ES384 | Algorithm::EdDSA)
        || RSA_ALGORITHMS.contains(&algorithm)
}

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl RingVerifier {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the library can add variants, which the node must reject"
    )]
    fn check(&self, message: &[u8], signature: &[u8]) -> Result<(), Unspecified> {
        use ring_signature::{ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, UnparsedPublicKey};
        let Ok(bytes) = self.key.try_get_as_bytes() else { return self.check_rsa(message, signature) };
        match self.algorithm {
            Algorithm::HS256 => hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, bytes), message, signature),
            Algorithm::ES256 => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, bytes).verify(message, signature)
            }
            Algorithm::ES384 => {
                UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, bytes).verify(message, signature)
            }
            Algorithm::EdDSA => UnparsedPublicKey::new(&ED25519, bytes).verify(message, signature),
            _ => Err(Unspecified),
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the library can add variants, which the node must reject"
    )]
    fn check_rsa(&self, message: &[u8], signature: &[u8]) -> Result<(), Unspecified> {
        let DecodingKeyKind::RsaModulusExponent { n, e } = self.key.kind() else { return Err(Unspecified) };
        let parameters = match self.algorithm {
            Algorithm::RS256 => &ring_signature::RSA_PKCS1_2048_8192_SHA256,
            Algorithm::RS384 => &ring_signature::RSA_PKCS1_2048_8192_SHA384,
            Algorithm::RS512 => &ring_signature::RSA_PKCS1_2048_8192_SHA512,
            Algorithm::PS256 => &ring_signature::RSA_PSS_2048_8192_SHA256,
            Algorithm::PS384 => &ring_signature::RSA_PSS_2048_8192_SHA384,
            Algorithm::PS512 => &ring_signature::RSA_PSS_2048_8192_SHA512,
            _ => return Err(Unspecified),
        };
        ring_signature::RsaPublicKeyComponents { n, e }.verify(parameters, message, signature)
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        self.check(message, signature).map_err(|_| signature::Error::new())
    }
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "jsonwebtoken requires this signature")]
fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> jsonwebtoken::errors::Result<Box<dyn JwtVerifier>> {
    if is_supported(*algorithm) && algorithm.family() == key.family() {
        Ok(Box::new(RingVerifier { algorithm: *algorithm, key: key.clone() }))
    } else {
        Err(new_error(ErrorKind::InvalidAlgorithm))
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "jsonwebtoken requires this signature")]
fn reject_signing(_: &Algorithm, _: &EncodingKey) -> jsonwebtoken::errors::Result<Box<dyn JwtSigner>> {
    Err(new_error(ErrorKind::UnsupportedAlgorithm))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The claims of the examples in RFC 7515, which expired in 2011.
    const JOE: &str =
        "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ";

    /// Keys and signatures from RFC 7515, A.1 to A.3, and RFC 8037, A.4.
    #[test]
    fn rfc_examples_are_valid_and_modified_ones_are_not() {
        install();
        let hmac = DecodingKey::from_secret(
            &base64::Engine::decode(
                &base64::engine::general_purpose::URL_SAFE_NO_PAD,
                "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow",
            )
            .unwrap(),
        );
        let rsa = DecodingKey::from_rsa_components(
            "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ",
            "AQAB",
        );
        let ec = DecodingKey::from_ec_components(
            "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
            "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0",
        );
        let ed = DecodingKey::from_ed_components("11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
        let cases = [
            (
                Algorithm::HS256,
                hmac.unwrap(),
                format!("eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.{JOE}"),
                "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk",
            ),
            (
                Algorithm::RS256,
                rsa.unwrap(),
                format!("eyJhbGciOiJSUzI1NiJ9.{JOE}"),
                "cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw",
            ),
            (
                Algorithm::ES256,
                ec.unwrap(),
                format!("eyJhbGciOiJFUzI1NiJ9.{JOE}"),
                "DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q",
            ),
            (
                Algorithm::EdDSA,
                ed.unwrap(),
                "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc".into(),
                "hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg",
            ),
        ];
        for (algorithm, key, message, signature) in cases {
            let longer = format!("{message}x");
            for (text, signed, is_valid) in
                [(&message, signature, true), (&longer, signature, false), (&message, &signature[4..], false)]
            {
                let verified = jsonwebtoken::crypto::verify(signed, text.as_bytes(), &key, algorithm);
                assert_eq!(verified, Ok(is_valid), "{algorithm:?}");
            }
            assert!(verifier(&Algorithm::HS512, &key).is_err(), "{algorithm:?}");
            assert_eq!(verifier(&Algorithm::HS256, &key).is_ok(), algorithm == Algorithm::HS256);
        }
    }
}
