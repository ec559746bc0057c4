//! Starts the HTTP server for clients and peers.
//!
//! The server is assembled from `actix-server` and `actix-http`, because actix-web's `HttpServer`
//! cannot wrap the accepted socket in a `Connection`.

use std::io;
use std::net::TcpListener;
use std::time::Duration;

use actix_http::{HttpService, KeepAlive, Request};
use actix_server::Server;
use actix_service::{Service, ServiceFactoryExt, apply_fn_factory, fn_service, map_config};
use actix_web::App;
use actix_web::dev::AppConfig;
use actix_web::middleware::Condition;
use tokio::net::TcpStream;

use super::acceptor::Acceptor;
use super::connection::{Connection, ConnectionState};
use super::cors;
use super::routes;
use super::state::{SharedState, Worker};
use crate::config::Settings;
use crate::security::tokens::TokenCache;
use crate::service::Router;
use crate::transport::stream::Stream;

/// Serves HTTP on `listener`. Each worker thread calls `new_router` until it has a router. Without
/// one, it answers `/health` and refuses all other requests because the replica is starting.
///
/// # Errors
/// If the listener cannot be used.
pub fn serve(
    listener: TcpListener,
    settings: &Settings,
    acceptor: Acceptor,
    mut shared: SharedState,
    new_router: impl Fn() -> Option<Router> + Clone + Send + 'static,
) -> io::Result<Server> {
    let (limits, origins) = (settings.limits, settings.allowed_origins.clone());
    let workers = acceptor.limits().workers;
    shared.acceptor = Some(acceptor.clone());
    let server = Server::build()
        .workers(workers)
        .max_concurrent_connections(acceptor.limits().total().div_ceil(workers))
        .disable_signals();
    let stopping = server.graceful_shutdown_signal();
    let service = move || {
        let (acceptor, stopping) = (acceptor.clone(), stopping.clone());
        let stopped = move || {
            let stopping = stopping.clone();
            async move { stopping.notified().await }
        };
        let worker = Worker::new(new_router.clone(), shared.clone());
        let app = App::new()
            .wrap(Condition::new(
                !origins.is_empty(),
                cors::allowing(&origins),
            ))
            .configure(|config| routes::configure_worker(config, worker));
        let app = map_config(app, |()| AppConfig::default());
        let app = apply_fn_factory(app, |request: Request, app: &_| {
            let state = request.conn_data::<ConnectionState>().cloned();
            state.iter().for_each(ConnectionState::begin_request);
            let response = Service::call(app, request);
            async move {
                let response = response.await;
                state.iter().for_each(ConnectionState::end_request);
                response
            }
        });
        let http = HttpService::build()
            .graceful_shutdown_signal(stopped.clone())
            // `Connection` enforces the idle and head timeouts.
            .keep_alive(KeepAlive::Os)
            .client_request_timeout(Duration::ZERO)
            // A rejected client may keep writing for this long before it reads the response.
            .client_disconnect_timeout(Duration::from_millis(limits.client_timeout_ms))
            // Cancel the request of a client that has disconnected, even if it is parked.
            .h1_allow_half_closed(false)
            .on_connect_ext(|connection: &Connection<Stream>, data| {
                data.insert(connection.state());
                data.insert(TokenCache::default());
            })
            .h1(app);
        fn_service(move |stream: TcpStream| {
            let (acceptor, stopped) = (acceptor.clone(), stopped());
            async move {
                let mut peer = stream.peer_addr().map_err(drop)?;
                // A dual-stack listener reports an IPv4 client with a mapped IPv6 address.
                peer.set_ip(peer.ip().to_canonical());
                tokio::select! {
                    biased;
                    admitted = acceptor.admit(stream, peer.ip()) => Ok((admitted.ok_or(())?, Some(peer))),
                    () = stopped => Err(()),
                }
            }
        })
        .and_then(http.map_err(drop))
    };
    Ok(server.listen("http", listener, service)?.run())
}
