//! Sessions of the Rust library that a busy machine does not disturb.

use std::time::Duration;

use causet_client::SessionBuilder;
use causet_client::internal::Overrides;

/// Makes the session wait a minute for a response. By default, it gives up on a node after 2 s,
/// and then repeats the request or reports a conditional write as being in doubt.
pub(crate) fn patient(builder: SessionBuilder) -> SessionBuilder {
    let overrides = Overrides {
        attempt_timeout: Some(Duration::from_secs(60)),
        ..Overrides::default()
    };
    overrides.apply(builder)
}
