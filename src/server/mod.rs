//! The sockets and threads below actix-web: accepts connections, and serves the routes of
//! [`http`] or the commands of [`redis`] on them.
//!
//! The server is assembled from `actix-server` and `actix-http`, because actix-web's `HttpServer`
//! cannot wrap the accepted socket in a `ClientSocket`.
//!
//! | module | job |
//! |---|---|
//! | `acceptor` | TLS; telling links, peers' calls and clients apart; their connection slots |
//! | `inline` | serving some connections on the actors' thread |
//! | `connection`, `head` | the timeouts and read limits of a connection; undeclared bodies |
//! | `fixed_responses` | the 503 and 408 responses that bypass actix-web |

mod acceptor;
mod connection;
mod fixed_responses;
mod head;
mod inline;

use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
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
use socket2::SockRef;
use tokio::io::{Interest, Ready};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

pub use self::acceptor::{Acceptor, ConnectionLimits};
use self::acceptor::{Admitted, Interface};
use self::connection::ClientSocket;
use self::inline::InlineThread;
use crate::config::Settings;
use crate::http::{self, ConnectionState, SharedState, cors};
use crate::metrics::Metrics;
use crate::redis;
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
    /// `None` if the Redis port is off.
    redis: Option<Arc<redis::Port>>,
    allowed_origins: Vec<String>,
    client_timeout: Duration,
    stopping: GracefulShutdownSignal,
}

/// The bound ports of a node.
#[derive(Debug)]
pub struct Listeners {
    /// The port for HTTP clients and peers.
    pub http: TcpListener,
    /// The port for Redis clients, unless it is off.
    pub redis: Option<TcpListener>,
    /// The port that acts only as a Redis Sentinel, unless it is off.
    pub sentinel: Option<TcpListener>,
}

/// The Redis port of a running server. At a shutdown the Redis port stops before the rest of the
/// node.
#[derive(Debug)]
pub struct RedisServer {
    port: Arc<redis::Port>,
    /// Duplicates of the listening sockets, so that the Redis listeners alone can be shut down.
    /// `actix-server` can only close all of its listeners together.
    listeners: Vec<TcpListener>,
}

impl RedisServer {
    pub(crate) fn port(&self) -> &Arc<redis::Port> {
        &self.port
    }

    /// Refuses new connections, and closes the existing connections once their running commands
    /// have finished. Returns the time that stopping took, not counting the wait for long commands.
    pub async fn stop(self, router: Router) -> Duration {
        // Outside Linux, shutting down a listener fails. New connections are then still accepted,
        // and are closed like the existing ones.
        let refuse = || {
            for listener in &self.listeners {
                drop(SockRef::from(listener).shutdown(Shutdown::Read));
            }
        };
        self.port.stop(router, refuse).await
    }
}

/// True if `record` is the error that `actix-server` logs after [`RedisServer::stop`] has shut down
/// a listener.
pub fn is_stopped_listener(record: &log::Record) -> bool {
    let cause = || io::Error::from(rustix::io::Errno::INVAL).to_string();
    record.target() == "actix_server::accept" && record.args().to_string().ends_with(&cause())
}

/// Serves the `listeners`, with worker threads and with the current thread, which must be the
/// actors' thread. Each thread calls `new_router` until a call returns a router. Until then, the
/// thread answers `/health` and refuses all other requests because the replica is starting.
///
/// # Errors
/// If the listener cannot be used.
pub fn serve(
    listeners: Listeners,
    settings: &Settings,
    acceptor: Acceptor,
    mut shared: SharedState,
    new_router: impl Fn() -> Option<Router> + Clone + Send + 'static,
) -> io::Result<(Server, Option<RedisServer>)> {
    let limits = *acceptor.limits();
    let mut server = Server::build()
        .workers(limits.workers)
        .max_concurrent_connections(limits.total().div_ceil(limits.workers))
        .disable_signals();
    let (inline, transfers) = InlineThread::with_places(limits.inline);
    let redis = listeners
        .redis
        .as_ref()
        .and(shared.site.clone())
        .map(|site| {
            let security = shared.security.clone();
            let state = redis::PortState::new(
                rand::random(),
                settings,
                security,
                shared.client_bodies.clone(),
                shared.responses.clone(),
                site,
            );
            Arc::new(redis::Port::new(state, inline.places()))
        });
    shared.redis = redis.clone().map(|port| port as _);
    let parts = ServiceParts {
        redis: redis.clone(),
        new_router,
        shared: shared.with_connection_gauges(acceptor.clone()),
        allowed_origins: settings.allowed_origins.clone(),
        client_timeout: Duration::from_millis(settings.limits.client_timeout_ms),
        stopping: server.graceful_shutdown_signal(),
    };

    actix_rt::spawn(parts.clone().build(false).then(async |service| {
        if let Ok(service) = service {
            transfers
                .serve(move |admitted, peer| service(admitted, peer))
                .await;
        }
    }));
    let worker = move |interface| {
        let parts = parts.clone();
        let acceptor = acceptor.clone();
        let inline = inline.clone();
        fn_factory(move || {
            let parts = parts.clone();
            let acceptor = acceptor.clone();
            let inline = inline.clone();
            async move {
                let thread = Rc::new(WorkerThread {
                    interface,
                    stopping: parts.stopping.clone(),
                    redis: parts.redis.clone().filter(|_| interface != Interface::Http),
                    service: parts.build(interface == Interface::Redis).await?,
                    acceptor,
                    inline,
                });
                Ok::<_, ()>(fn_service(move |socket| thread.clone().accept(socket)))
            }
        })
    };
    let mut copies = Vec::new();
    for (interface, listener) in [
        (Interface::Redis, listeners.redis),
        (Interface::Sentinel, listeners.sentinel),
    ] {
        if let Some(listener) = listener {
            copies.push(listener.try_clone()?);
            let worker = worker.clone();
            server = server.listen("redis", listener, move || worker(interface))?;
        }
    }
    let redis_server = redis.map(|port| RedisServer {
        port,
        listeners: copies,
    });
    let server = server.listen("http", listeners.http, move || worker(Interface::Http))?;
    Ok((server.run(), redis_server))
}

/// The state that a worker thread needs to accept the connections of one listener.
struct WorkerThread {
    interface: Interface,
    /// The Redis port whose connections this worker accepts. `None` if the worker accepts HTTP
    /// connections.
    redis: Option<Arc<redis::Port>>,
    acceptor: Acceptor,
    inline: InlineThread,
    service: ConnectionService,
    stopping: GracefulShutdownSignal,
}

impl WorkerThread {
    /// Admits a connection, and passes it to the actors' thread if that thread has room. Otherwise
    /// serves the connection on this worker.
    async fn accept(self: Rc<Self>, socket: TcpStream) -> Result<(), ()> {
        let mut peer = socket.peer_addr().map_err(drop)?;
        // A dual-stack listener reports an IPv4 client with a mapped IPv6 address.
        peer.set_ip(peer.ip().to_canonical());
        let _counted = self.redis.as_ref().map(|port| port.count_connection());
        let admission = async {
            match &self.redis {
                None => self.acceptor.admit(socket, peer.ip()).await,
                Some(port) => self.admit_redis(port, socket, peer.ip()).await,
            }
        };
        let admitted = tokio::select! {
            biased;
            admitted = admission => admitted.ok_or(())?,
            () = self.stopping.notified() => return Err(()),
        };
        if let Some(admitted) = self.inline.offer(admitted, peer).await {
            (self.service)(admitted, peer).await;
        }
        Ok(())
    }

    /// Admits a connection to the Redis port. A graceful shutdown waits for a handshake in
    /// progress, but not for a client that stays silent.
    async fn admit_redis(
        &self,
        port: &redis::Port,
        socket: TcpStream,
        sender: IpAddr,
    ) -> Option<Admitted> {
        let delay = port.delay_stop();
        let mut admitted = tokio::select! {
            biased;
            admitted = self.acceptor.admit_redis(socket, sender) => admitted?,
            () = port.closing() => return None,
        };
        admitted.interface = self.interface;
        admitted.stop_delay = Some(delay);
        Some(admitted)
    }
}

impl<R: Fn() -> Option<Router> + Clone + 'static> ServiceParts<R> {
    /// Builds the connection service of the current thread. If `takes_relays` is true, the thread
    /// also runs the Redis commands that peers relay to this node.
    async fn build(self, takes_relays: bool) -> Result<ConnectionService, ()> {
        let origins = &self.allowed_origins;
        let stopping = self.stopping;
        let redis = self.redis.map(|port| {
            let worker = Rc::new(redis::Worker::new(port, self.new_router.clone()));
            if takes_relays {
                actix_rt::spawn(worker.clone().serve_relays());
            }
            redis_service(worker, stopping.clone())
        });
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
            // Turn actix-web's timeouts off, because `ClientSocket` enforces those for idle
            // connections and for request headers.
            .keep_alive(KeepAlive::Os)
            .client_request_timeout(Duration::ZERO)
            // A rejected client may keep writing for this long before it reads the response.
            .client_disconnect_timeout(self.client_timeout)
            // Cancel the request of a client that has disconnected, even while the request waits
            // for its dependencies.
            .h1_allow_half_closed(false)
            .on_connect_ext(|connection: &ClientSocket<Stream>, data| {
                data.insert(connection.state());
                data.insert(TokenCache::default());
            })
            .h1(app);
        let http = http.new_service(()).await?;
        Ok(Rc::new(move |admitted: Admitted, peer| {
            match (admitted.interface, &redis) {
                (Interface::Redis | Interface::Sentinel, Some(redis)) => redis(admitted, peer),
                _ => http
                    .call((admitted.into(), Some(peer)))
                    .map(drop)
                    .boxed_local(),
            }
        }))
    }
}

impl http::RedisActivity for redis::Port {
    fn report(&self, metrics: &Metrics, may_see: &dyn Fn(&str) -> bool) -> serde_json::Value {
        serde_json::json!(self.activity(metrics, may_see))
    }

    fn sample(&self, duration: Duration) -> LocalBoxFuture<'_, Option<redis::KeyTally>> {
        Box::pin(self.sample_keys(duration))
    }
}

impl redis::ClientStream for Stream {
    fn cork(&self) {
        #[cfg(target_os = "linux")]
        let _ = SockRef::from(self.socket()).set_tcp_cork(true);
    }

    fn has_hung_up(&self) -> bool {
        let readiness = self.socket().ready(Interest::READABLE).now_or_never();
        readiness.is_some_and(|it| it.map_or(true, Ready::is_read_closed))
    }
}

/// Returns the service for Redis clients. The service closes the clients' connections when the
/// server stops.
fn redis_service(worker: Rc<redis::Worker>, stopping: GracefulShutdownSignal) -> ConnectionService {
    Rc::new(move |mut admitted: Admitted, peer| {
        let worker = worker.clone();
        let stopping = stopping.clone();
        let (close, closing) = oneshot::channel();
        let arrival = redis::Arrival {
            address: peer,
            login_time: admitted.timeouts.idle,
            is_at_sentinel: admitted.interface == Interface::Sentinel,
            delay: admitted.stop_delay.take().unwrap_or_default(),
        };
        // The connection runs in its own task. Otherwise every command would also poll the shutdown
        // signals, which all connections share.
        let mut connection = actix_rt::spawn({
            let worker = worker.clone();
            async move {
                worker.serve(&mut admitted.stream, arrival, closing).await;
                drop(admitted);
            }
        });
        Box::pin(async move {
            let signals = async {
                worker.closing().await;
                drop(close);
                stopping.notified().await;
            };
            tokio::select! {
                biased;
                _ = &mut connection => {}
                () = signals => connection.abort(),
            }
        })
    })
}
