//! Creating certificate files.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use harness::playmark;
use playmark_transport::{
    NodeName, TlsPaths, TransportOptions,
    certs::{CertsError, make_ca, make_node, make_secret},
    check_identity,
};
use playmark_util::clock::Clock;

use super::fixtures::{Authority, Node, create_directory};

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn keys_and_secrets_are_readable_only_by_their_owner() {
    let out = create_directory().join("made/if/missing");
    let ca = make_ca("demo", &out, Clock::wall()).unwrap();
    let node = make_node(&out, "eu-1", &"eu".parse().unwrap(), None, &out, Clock::wall()).unwrap();
    let secret = create_directory().join("cluster.secret");
    make_secret(&secret).unwrap();
    for private in [&ca.key, &ca.secret, &node.key, &secret] {
        assert_eq!(mode(private), 0o600, "{}", private.display());
    }
    assert_eq!(node.name, "eu-1.eu.demo");
    assert_eq!((ca.certificate, node.certificate), (out.join("ca.crt"), out.join("eu-1.crt")));

    let first = fs::read_to_string(ca.secret);
    let second = fs::read_to_string(secret);
    let first = first.unwrap();
    let second = second.unwrap();
    assert_ne!(first, second);
    assert_eq!(first.trim_end().len(), 64);
    assert!(first.trim_end().bytes().all(|byte| byte.is_ascii_hexdigit()), "{first}");
}

#[test]
fn existing_files_are_not_overwritten() {
    let out = create_directory();
    let region = "eu".parse().unwrap();
    make_ca("demo", &out, Clock::wall()).unwrap();
    make_node(&out, "eu-1", &region, None, &out, Clock::wall()).unwrap();
    let before = read_files(&out);
    for error in [
        make_ca("demo", &out, Clock::wall()).expect_err("it is there"),
        make_node(&out, "eu-1", &region, None, &out, Clock::wall()).expect_err("it is there"),
        make_secret(&out.join("cluster.secret")).expect_err("it is there"),
    ] {
        assert!(matches!(error, CertsError::Exists { .. }), "{error}");
    }
    // One existing file is enough to refuse the whole set.
    fs::remove_file(out.join("ca.key")).unwrap();
    make_ca("demo", &out, Clock::wall()).expect_err("the others are there");
    assert!(!out.join("ca.key").exists());
    assert_eq!(read_files(&out).len(), before.len() - 1);
    assert!(read_files(&out).iter().all(|file| before.contains(file)));
}

#[tokio::test]
async fn certificate_of_a_region_links_any_of_its_nodes_and_no_other() {
    let demo = Authority::new("demo");
    let out = create_directory();
    let [ca, out_text] = [&demo.directory, &out].map(|path| path.to_str().unwrap());
    playmark(["certs", "region", "--ca", ca, "--region", "eu", "--out", out_text]).await.expect_success();
    let identity = TlsPaths {
        ca: demo.directory.join("ca.crt"),
        certificate: out.join("eu.crt"),
        key: out.join("eu.key"),
    };

    let mut b = Node::start(TransportOptions { identity: identity.clone(), ..demo.options("b", 2) });
    let options = TransportOptions { identity: identity.clone(), ..demo.options("a", 1) };
    let mut a = Node::dial(options, demo.peer("b", b.address()));
    assert_eq!(a.wait_up().await.0.name, demo.name("b"));
    assert_eq!(b.wait_up().await.0.name, demo.name("a"));

    let stranger = NodeName::new("a", "us".parse().unwrap(), "demo").unwrap();
    check_identity(&identity, &stranger, Clock::wall()).expect_err("it is in another region");
}

#[test]
fn invalid_names_and_ca_files_are_rejected_with_a_short_error() {
    let region = "eu".parse().unwrap();
    let out = create_directory();
    let empty = create_directory();
    let wrong = create_directory();
    make_ca("demo", &out, Clock::wall()).unwrap();
    let node = make_node(&out, "eu-1", &region, None, &empty, Clock::wall()).unwrap();
    // A node's certificate is not a CA, even in place of the CA file.
    fs::copy(&node.certificate, wrong.join("ca.crt")).unwrap();
    fs::copy(&node.key, wrong.join("ca.key")).unwrap();
    for (error, expected) in [
        (make_ca("two words", &create_directory(), Clock::wall()).map(|_| ()), "cluster \"two words\""),
        (make_ca("42", &create_directory(), Clock::wall()).map(|_| ()), "letter"),
        (make_node(&out, "EU", &region, None, &out, Clock::wall()).map(|_| ()), "name \"EU\""),
        (make_node(&empty, "a", &region, None, &out, Clock::wall()).map(|_| ()), "ca.crt"),
        (make_node(&wrong, "a", &region, None, &out, Clock::wall()).map(|_| ()), "not a CA certificate"),
    ] {
        let error = error.expect_err("it cannot work").to_string();
        assert!(error.contains(expected) && !error.contains('\n'), "{error}");
    }
}

fn read_files(out: &Path) -> Vec<(Vec<u8>, PathBuf)> {
    let files = fs::read_dir(out).unwrap().map(|file| file.unwrap().path());
    files.map(|path| (fs::read(&path).unwrap(), path)).collect::<Vec<_>>()
}
