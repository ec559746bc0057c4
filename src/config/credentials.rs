//! The names of the files in a directory of credentials.

/// The credential files that every node needs, as pairs of a setting's flag and the file's name.
pub const NODE_FILES: [(&str, &str); 4] = [
    ("cluster-secret-file", "cluster-secret"),
    ("tls-cert-file", "cert.pem"),
    ("tls-key-file", "key.pem"),
    ("tokens-file", "tokens"),
];
