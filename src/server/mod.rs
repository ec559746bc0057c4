//! The sockets and threads below actix-web: accepts connections, and serves the routes of
//! [`http`] on them.
//!
//! The server is assembled from `actix-server` and `actix-http`, because actix-web's `HttpServer`
//! cannot wrap the accepted socket in a `ClientSocket`.
//!
//! | module | job |
//! |---|---|
//! | `acceptor` | TLS; telling links, peers' calls and clients apart; their connection slots |
//! | `inline` | serving some connections on the actors' thread |
//! | `connection`, `head` | the timeouts and read limits of a connection; undeclared bodies |
//! | `fixed_responses` | the two errors that are sent without a request |

mod acceptor;
mod connection;
mod fixed_responses;
mod head;
mod inline;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::time::Duration;

use actix_http::{HttpService, KeepAlive, Request};
use actix_server::{GracefulShutdownSignal, Server};
use actix_service::{
    Service, ServiceFactory, apply_fn_factory, fn_factory, fn_service, map_config,
};
use actix_web::App;
use actix_web::dev::AppConfig;
use actix_web::middleware::Condition;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::net::TcpStream;

use self::acceptor::Admitted;
pub use self::acceptor::{Acceptor, ConnectionLimits};
use self::connection::ClientSocket;
use self::inline::InlineThread;
use crate::config::Settings;
use crate::http::{self, ConnectionState, SharedState, cors};
use crate::security::tokens::TokenCache;
use crate::service::Router;
use crate::transport::stream::Stream;

/// Serves the requests of a connection on one thread, until the connection ends.
type ConnectionService = Rc<dyn Fn(Admitted, SocketAddr) -> LocalBoxFuture<'static, ()>>;

/// The parts from which each thread builds its own [`ConnectionService`].
#[derive(Clone)]
struct ServiceParts<R> {
    new_router: R,
    shared: SharedState,
    allowed_origins: Vec<String>,
    client_timeout: Duration,
    stopping: GracefulShutdownSignal,
}

/// Serves HTTP on `listener`, with worker threads and with the current thread, which must be the
/// actors'. Each thread calls `new_router` until it has a router. Without one, it answers `/health`
/// and refuses all other requests because the replica is starting.
///
/// # Errors
/// If the listener cannot be used.
pub fn serve(
    listener: TcpListener,
    settings: &Settings,
    acceptor: Acceptor,
    shared: SharedState,
    new_router: impl Fn() -> Option<Router> + Clone + Send + 'static,
) -> io::Result<Server> {
    let limits = *acceptor.limits();
    let server = Server::build()
        .workers(limits.workers)
        .max_concurrent_connections(limits.total().div_ceil(limits.workers))
        .disable_signals();
    let parts = ServiceParts {
        new_router,
        shared: shared.with_connection_gauges(acceptor.clone()),
        allowed_origins: settings.allowed_origins.clone(),
        client_timeout: Duration::from_millis(settings.limits.client_timeout_ms),
        stopping: server.graceful_shutdown_signal(),
    };
    let (inline, transfers) = InlineThread::with_places(limits.inline);
    actix_rt::spawn(parts.clone().build().then(async |service| {
        if let Ok(service) = service {
            transfers
                .serve(move |admitted, peer| service(admitted, peer))
                .await;
        }
    }));
    let worker = move || {
        let parts = parts.clone();
        let acceptor = acceptor.clone();
        let inline = inline.clone();
        fn_factory(move || {
            let parts = parts.clone();
            let acceptor = acceptor.clone();
            let inline = inline.clone();
            async move {
                let thread = Rc::new(WorkerThread {
                    stopping: parts.stopping.clone(),
                    service: parts.build().await?,
                    acceptor,
                    inline,
                });
                Ok::<_, ()>(fn_service(move |socket| thread.clone().accept(socket)))
            }
        })
    };
    Ok(server.listen("http", listener, worker)?.run())
}

/// The state with which a worker thread takes new connections.
struct WorkerThread {
    acceptor: Acceptor,
    inline: InlineThread,
    service: ConnectionService,
    stopping: GracefulShutdownSignal,
}

impl WorkerThread {
    /// Admits a connection, and serves it here unless the actors' thread has room for it.
    async fn accept(self: Rc<Self>, socket: TcpStream) -> Result<(), ()> {
        let mut peer = socket.peer_addr().map_err(drop)?;
        // A dual-stack listener reports an IPv4 client with a mapped IPv6 address.
        peer.set_ip(peer.ip().to_canonical());
        let admitted = tokio::select! {
            biased;
            admitted = self.acceptor.admit(socket, peer.ip()) => admitted.ok_or(())?,
            () = self.stopping.notified() => return Err(()),
        };
        if let Some(admitted) = self.inline.offer(admitted, peer).await {
            (self.service)(admitted, peer).await;
        }
        Ok(())
    }
}

impl<R: Fn() -> Option<Router> + 'static> ServiceParts<R> {
    async fn build(self) -> Result<ConnectionService, ()> {
        let origins = &self.allowed_origins;
        let stopping = self.stopping;
        let app = App::new()
            .wrap(Condition::new(!origins.is_empty(), cors::allowing(origins)))
            .configure(|config| http::configure_lazily(config, self.new_router, self.shared));
        let app = map_config(app, |()| AppConfig::default());
        let app = apply_fn_factory(app, |request: Request, app: &_| {
            let state = request.conn_data::<ConnectionState>().cloned();
            state.iter().for_each(ConnectionState::begin_request);
            Service::call(app, request).inspect(move |_| {
                state.iter().for_each(ConnectionState::end_request);
            })
        });
        let http = HttpService::build()
            .graceful_shutdown_signal(move || {
                let stopping = stopping.clone();
                async move { stopping.notified().await }
            })
            // `ClientSocket` enforces the idle and head timeouts.
            .keep_alive(KeepAlive::Os)
            .client_request_timeout(Duration::ZERO)
            // A rejected client may keep writing for this long before it reads the response.
            .client_disconnect_timeout(self.client_timeout)
            // Cancel the request of a client that has disconnected, even if it is parked.
            .h1_allow_half_closed(false)
            .on_connect_ext(|connection: &ClientSocket<Stream>, data| {
                data.insert(connection.state());
                data.insert(TokenCache::default());
            })
            .h1(app);
        let http = http.new_service(()).await?;
        Ok(Rc::new(move |admitted: Admitted, peer| {
            http.call((admitted.into(), Some(peer)))
                .map(drop)
                .boxed_local()
        }))
    }
}
