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

/// Holds one dialer for each `HOST:PORT` that the command has contacted.
#[derive(Debug, Clone, Default)]
pub(super) struct Dialers(Rc<RefCell<HashMap<String, Rc<Dialer>>>>);

impl Service<ConnectInfo<Uri>> for Dialers {
    type Response = Connection<Uri, TcpStream>;
    type Error = ConnectError;
    type Future = LocalBoxFuture<'static, Result<Self::Response, ConnectError>>;

    always_ready!();

    fn call(&self, info: ConnectInfo<Uri>) -> Self::Future {
        let target = format!("{}:{}", info.hostname(), info.port());
        let mut dialers = self.0.borrow_mut();
        let entry = dialers.entry(target);
        let dialer = Rc::clone(entry.or_insert_with_key(|target| Rc::new(Dialer::new(target))));
        Box::pin(async move {
            let stream = dialer.connect().await.map_err(ConnectError::Io)?;
            Ok(Connection::new(info.request().clone(), stream))
        })
    }
}
