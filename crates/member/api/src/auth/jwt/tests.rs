use super::*;

const NOW: Duration = Duration::from_secs(1_800_000_000);
const RSA: &str = include_str!("fixtures/rsa.pem");
const RSA_PKCS1: &str = include_str!("fixtures/rsa.pkcs1.pem");
const RSA_PUBLIC: &str = include_str!("fixtures/rsa.pub.pem");
const EC: &str = include_str!("fixtures/ec.pem");
const EC_SEC1: &str = include_str!("fixtures/ec.sec1.pem");
const EC_PUBLIC: &str = include_str!("fixtures/ec.pub.pem");
const EC384_SEC1: &str = include_str!("fixtures/ec384.sec1.pem");
const EC521_SEC1: &str = include_str!("fixtures/ec521.sec1.pem");
const EC521_CERTIFICATE: &str = include_str!("fixtures/ec521.crt");
const ED25519: &str = include_str!("fixtures/ed.pem");
const ED25519_PUBLIC: &str = include_str!("fixtures/ed.pub.pem");
const OTHER_ED25519_PUBLIC: &str = include_str!("fixtures/ed.other.pub.pem");

fn jwt(method: &str, private: &str, public: &str) -> Result<Jwt, AuthError> {
    Jwt::new(JwtOptions {
        sign_method: method.to_owned(),
        public_key: public.into(),
        private_key: private.into(),
        ttl: Duration::from_secs(300),
    })
}

fn user(revision: u64) -> Option<AuthInfo> {
    Some(AuthInfo { username: "u".into(), revision })
}

#[test]
fn every_method_verifies_what_it_signs() {
    for (method, private, public) in [
        ("HS256", "secret", ""),
        ("HS384", "secret", ""),
        ("HS512", "secret", ""),
        ("RS256", RSA, RSA_PUBLIC),
        ("RS384", RSA, ""),
        ("RS512", RSA_PKCS1, RSA_PUBLIC),
        ("PS256", RSA, RSA_PUBLIC),
        ("PS384", RSA, ""),
        ("PS512", RSA_PKCS1, ""),
        ("ES256", EC, EC_PUBLIC),
        ("ES256", EC_SEC1, EC_PUBLIC),
        ("ES256", EC_SEC1, ""),
        ("ES384", EC384_SEC1, ""),
        ("ES512", EC521_SEC1, EC521_CERTIFICATE),
        ("EdDSA", ED25519, ED25519_PUBLIC),
        ("EdDSA", ED25519, ""),
    ] {
        let jwt = jwt(method, private, public).unwrap_or_else(|error| panic!("{method}: {error}"));
        let token = jwt.sign("u", 7, NOW).expect("there is a private key");
        assert_eq!(jwt.verify(&token, NOW), user(7), "{method}");
        assert_eq!(jwt.verify(&token, NOW + Duration::from_secs(299)), user(7), "{method}");
        assert_eq!(jwt.verify(&token, NOW + Duration::from_secs(300)), None, "{method}: expired");
        for bad in ["", "x", "a.b.c", &token[1..], &token[..token.len() - 9]] {
            assert_eq!(jwt.verify(bad, NOW), None, "{method}: {bad}");
        }
    }
}

#[test]
fn a_signature_is_verified_once_and_the_memory_for_that_is_bounded() {
    let mut first = jwt("HS256", "secret", "").expect("the options are valid");
    let token = first.sign("u", 7, NOW).expect("there is a secret");
    assert_eq!(first.verify(&token, NOW), user(7));
    first.keys = jwt("HS256", "other", "").expect("the options are valid").keys;
    assert_eq!(first.verify(&token, NOW), user(7), "the keys are not used again");
    for revision in 0..20 {
        let large = first.sign(&"u".repeat(MAX_VERIFIED_BYTES / 10), revision, NOW);
        assert!(first.verify(&large.expect("there is a secret"), NOW).is_some());
    }
    assert_eq!(first.verify(&token, NOW), None, "the token is forgotten");
}

#[test]
fn a_public_key_alone_verifies_and_does_not_sign() {
    for (method, private, public) in
        [("RS256", RSA, RSA_PUBLIC), ("ES256", EC, EC_PUBLIC), ("EdDSA", ED25519, ED25519_PUBLIC)]
    {
        let signer = jwt(method, private, "").expect("the key is valid");
        let verifier = jwt(method, "", public).expect("the key is valid");
        let token = signer.sign("u", 7, NOW).expect("there is a private key");
        assert_eq!(verifier.verify(&token, NOW), user(7), "{method}");
        assert_eq!(verifier.sign("u", 7, NOW), Err(error::VERIFY_ONLY), "{method}");
    }
}

#[test]
fn invalid_options_are_refused() {
    for method in ["", "HS1", "none", "hs256"] {
        assert_eq!(jwt(method, "secret", "").err(), Some(AuthError::Options), "{method}");
    }
    for method in ["HS256", "RS256", "ES256", "EdDSA"] {
        assert_eq!(jwt(method, "", "").err(), Some(AuthError::MissingKey), "{method}");
    }
    assert_eq!(jwt("EdDSA", ED25519, OTHER_ED25519_PUBLIC).err(), Some(AuthError::KeyMismatch));
    for (method, private, public) in
        [("RS256", "x", ""), ("ES256", RSA, ""), ("EdDSA", "", "x"), ("ES256", "", RSA_PUBLIC)]
    {
        assert!(matches!(jwt(method, private, public), Err(AuthError::Key(_))), "{method}");
    }
}

#[test]
fn a_token_with_another_method_or_bad_claims_is_refused() {
    let jwt_under_test = jwt("HS256", "secret", "").expect("the key is valid");
    let verify = |algorithm, claims: Value| {
        let token = jwt_under_test.encode(algorithm, &claims);
        jwt_under_test.verify(&token.expect("the claims can be signed"), NOW)
    };
    let now = NOW.as_secs();
    let verify_without_expiry =
        |algorithm| verify(algorithm, json!({ "username": "u", "revision": 7 }));
    assert_eq!(verify_without_expiry("HS256"), user(7), "the expiry is optional");
    assert_eq!(verify_without_expiry("HS512"), None);
    for claims in [
        json!({ "username": "u" }),
        json!({ "revision": 7 }),
        json!({ "username": 1, "revision": 7 }),
        json!({ "username": "u", "revision": "7" }),
        json!({ "username": "u", "revision": 7, "exp": "soon" }),
        json!({ "username": "u", "revision": 7, "exp": now }),
        json!({ "username": "u", "revision": 7, "nbf": now + 1 }),
        json!(7),
    ] {
        assert_eq!(verify("HS256", claims.clone()), None, "{claims}");
    }
    let valid = json!({ "username": "u", "revision": 7, "nbf": now, "aud": "x" });
    assert_eq!(verify("HS256", valid), user(7));
}

#[test]
fn a_token_with_another_key_or_other_claims_is_refused() {
    for (method, private, other) in [("HS256", "secret", "other"), ("ES256", EC, EC_PUBLIC)] {
        let own = jwt(method, private, "").expect("the key is valid");
        let token = own.sign("u", 7, NOW).expect("there is a private key");
        let (_, signature) = token.rsplit_once('.').expect("a token has three parts");
        let root = own.sign("root", 7, NOW).expect("there is a private key");
        let (signed, _) = root.rsplit_once('.').expect("a token has three parts");
        for signature in [signature, ""] {
            assert_eq!(own.verify(&format!("{signed}.{signature}"), NOW), None, "{method}");
        }
        // A public key must not serve as a secret.
        let forger = jwt("HS256", other, "").expect("any secret is valid");
        assert_eq!(own.verify(&forger.sign("u", 7, NOW).expect("a secret signs"), NOW), None);
    }
}
