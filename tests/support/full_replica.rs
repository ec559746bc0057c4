//! Starts a replica whose store has no room.

use super::{Metadata, Replica};

/// Returns a replica that responds with 507 to a PUT of any new key. Its key `set` has the
/// member `x`.
pub(crate) fn full_replica() -> Replica {
    let settings = [("store-max-bytes", "1024"), ("body-max-bytes", "1024")];
    let replica = Replica::builder().settings(&settings).start();
    replica.create("set", r#"["x"]"#);
    let is_refused =
        |key: char| replica.put(&key.to_string(), "0", &Metadata::none()).status == 507;
    assert!(('A'..='Z').any(is_refused), "the store does not fill up");
    replica
}
