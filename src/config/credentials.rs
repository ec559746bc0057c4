//! The names of the files in a directory of credentials.

/// The files that every node needs, each after the setting that names it.
pub const NODE_FILES: [(&str, &str); 4] = [
    ("cluster-secret-file", "cluster-secret"),
    ("tls-cert-file", "cert.pem"),
    ("tls-key-file", "key.pem"),
    ("tokens-file", "tokens"),
];
