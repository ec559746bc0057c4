//! Opens the admin client's connections with the dialer of `causet-client`.
//!
//! awc's own connector would keep the process from exiting during a name lookup, and would spend
//! the whole time limit on an address that does not answer.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use actix_service::{Service, always_ready};
use actix_tls::connect::{ConnectError, ConnectInfo, Connection};
use awc::http::Uri;
use causet_client::Dialer;
use futures::future::LocalBoxFuture;
use tokio::net::TcpStream;

use super::progress::{Progress, Watched};

/// The kernel accepts no more of a request while this many bytes wait to be sent. Without the limit
/// it queues megabytes, which hide whether an upload is moving.
#[cfg(target_os = "linux")]
const UNSENT_MAX_BYTES: u32 = 64 << 10;

/// Holds the state of each `HOST:PORT` that the command has contacted.
#[derive(Debug, Clone, Default)]
pub(super) struct Dialers(Rc<RefCell<HashMap<String, Rc<Target>>>>);

#[derive(Debug)]
struct Target {
    dialer: Dialer,
    progress: Progress,
}

impl Dialers {
    /// Returns the progress of the replica that `uri` names.
    pub(super) fn progress(&self, uri: &Uri) -> Progress {
        self.target(uri).progress.clone()
    }

    fn target(&self, uri: &Uri) -> Rc<Target> {
        let authority = uri.authority().map(ToString::to_string);
        let mut targets = self.0.borrow_mut();
        let entry = targets.entry(authority.unwrap_or_default());
        Rc::clone(entry.or_insert_with_key(|authority| {
            let (dialer, progress) = (Dialer::new(authority), Progress::default());
            Rc::new(Target { dialer, progress })
        }))
    }
}

impl Service<ConnectInfo<Uri>> for Dialers {
    type Response = Connection<Uri, Watched<TcpStream>>;
    type Error = ConnectError;
    type Future = LocalBoxFuture<'static, Result<Self::Response, ConnectError>>;

    always_ready!();

    fn call(&self, info: ConnectInfo<Uri>) -> Self::Future {
        let target = self.target(info.request());
        Box::pin(async move {
            let stream = target.dialer.connect().await.map_err(ConnectError::Io)?;
            // Some sandboxed kernels lack this option, and the connection works without it.
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_MAX_BYTES);
            let stream = Watched::new(stream, target.progress.clone());
            Ok(Connection::new(info.request().clone(), stream))
        })
    }
}
