//! Tests of the derivation and of handshakes in memory.

use std::net::{IpAddr, Ipv4Addr};

use rustls::client::ResolvesClientCert;
use rustls::{ClientConnection, Connection, HandshakeKind, ProtocolVersion, ServerConnection};

use super::*;

const SECRET: [u8; 32] = [1; 32];
const OTHER_SECRET: [u8; 32] = [2; 32];

/// The expected key was computed with Python's `hmac` and with OpenSSL. Nodes of different releases
/// find each other only while this test passes unchanged.
#[test]
fn every_release_derives_the_same_key_and_protocol_names() {
    let secret = crypto::sha256(b"test vector");
    assert_eq!(
        hex::encode(key_pair(&secret).1),
        "302a300506032b6570032100\
         6434c4d150dbccaf509e399e27b8ab086020275754cad090d019401b473ce8b4"
    );
    let key = PeerKey::derive(&secret);
    for (purpose, name) in [
        (Purpose::Link, &b"causet-link/3f0b443f1a9f4659"[..]),
        (Purpose::Calls, b"causet-calls/3f0b443f1a9f4659"),
    ] {
        assert_eq!(key.client_config(purpose).alpn_protocols, [name]);
        assert_eq!(Purpose::of_protocol(name), Some((purpose, key.id())));
    }
    for name in ["http/1.1", "causet-link/", "causet-link/3f0b"] {
        assert_eq!(Purpose::of_protocol(name.as_bytes()), None);
    }
}

/// Runs a handshake. Returns the server's end, or the name and the error of the end that refuses.
fn handshake(
    client: ClientConfig,
    server: ServerConfig,
) -> Result<Connection, (&'static str, Error)> {
    let name = IpAddr::from(Ipv4Addr::LOCALHOST).into();
    let client = ClientConnection::new(client.into(), name).unwrap();
    let server = ServerConnection::new(server.into()).unwrap();
    let mut ends = [
        ("client", Connection::from(client)),
        ("server", server.into()),
    ];
    for _ in 0..4 {
        let [(_, sender), (name, receiver)] = &mut ends;
        let mut bytes = Vec::new();
        while sender.wants_write() {
            sender.write_tls(&mut bytes).unwrap();
        }
        let mut unread = &bytes[..];
        while !unread.is_empty() {
            receiver.read_tls(&mut unread).unwrap();
            receiver.process_new_packets().map_err(|it| (*name, it))?;
        }
        ends.reverse();
    }
    let [_, (_, server)] = ends;
    assert!(!server.is_handshaking());
    Ok(server)
}

fn honest() -> (ClientConfig, ServerConfig) {
    let key = PeerKey::derive(&SECRET);
    let client = ClientConfig::clone(&key.client_config(Purpose::Link));
    (client, ServerConfig::clone(&key.server_config()))
}

#[test]
fn two_nodes_with_one_secret_make_a_full_handshake_of_tls_1_3_each_time() {
    let (client, server) = honest();
    for _ in 0..2 {
        let server = handshake(client.clone(), server.clone()).unwrap();
        assert_eq!(server.protocol_version(), Some(ProtocolVersion::TLSv1_3));
        assert_eq!(server.handshake_kind(), Some(HandshakeKind::Full));
    }
}

/// Guards against accepting a wrong secret, or the right public key with a wrong private key. The
/// impostor names the right key and accepts the honest node, so only that node's checks stop it.
#[test]
fn an_impostor_is_refused_at_either_end() {
    let ((_, right_public), (private, own_public)) = (key_pair(&SECRET), key_pair(&OTHER_SECRET));
    for (public, cause) in [
        (own_public, CertificateError::ApplicationVerificationFailure),
        (right_public, CertificateError::BadSignature),
    ] {
        let impostor = PeerKey::new(private.clone(), public);
        let (mut client, server) = honest();
        client.client_auth_cert_resolver = impostor.link_client.client_auth_cert_resolver.clone();
        let refusal = handshake(client, server).unwrap_err();
        assert_eq!(refusal, ("server", cause.clone().into()));

        let (client, mut server) = honest();
        server.cert_resolver = impostor.server.cert_resolver.clone();
        let refusal = handshake(client, server).unwrap_err();
        assert_eq!(refusal, ("client", cause.into()));
    }
}

#[derive(Debug)]
struct NoKey;

impl ResolvesClientCert for NoKey {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[test]
fn a_client_that_presents_no_key_is_refused() {
    let (mut client, server) = honest();
    client.client_auth_cert_resolver = Arc::new(NoKey);
    let refusal = handshake(client, server).unwrap_err();
    assert_eq!(refusal, ("server", Error::NoCertificatesPresented));
}
