//! Starts the HTTP server for clients and peers.
//!
//! The server is assembled from `actix-server` and `actix-http`, because actix-web's `HttpServer`
//! cannot wrap the accepted socket in a `Connection`.

use std::future::ready;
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

use super::connection::{Connection, ConnectionState, Timeouts};
use super::cors;
use super::routes;
use super::state::SharedState;
use crate::config::Settings;
use crate::service::Router;

/// An idle connection is closed after this time.
const KEEP_ALIVE: Duration = Duration::from_secs(75);

/// Serves HTTP on `listener` with one worker thread per core. Each worker calls `new_router` once.
///
/// # Errors
/// If the listener cannot be used.
pub fn serve(
    listener: TcpListener,
    settings: &Settings,
    shared: SharedState,
    new_router: impl Fn() -> Router + Clone + Send + 'static,
) -> io::Result<Server> {
    let (limits, origins) = (settings.limits, settings.allowed_origins.clone());
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let server = Server::build()
        .workers(workers)
        .max_concurrent_connections((limits.connections_max / workers).max(1))
        .disable_signals();
    let stopping = server.graceful_shutdown_signal();
    let timeouts = Timeouts {
        request: Duration::from_millis(limits.client_timeout_ms),
        idle: KEEP_ALIVE,
    };
    let service = move || {
        let stopping = stopping.clone();
        let app = App::new()
            .wrap(Condition::new(
                !origins.is_empty(),
                cors::allowing(&origins),
            ))
            .configure(|config| routes::configure(config, new_router(), shared.clone()));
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
            .graceful_shutdown_signal(move || {
                let stopping = stopping.clone();
                async move { stopping.notified().await }
            })
            // `Connection` enforces the idle and head timeouts.
            .keep_alive(KeepAlive::Os)
            .client_request_timeout(Duration::ZERO)
            // A rejected client may keep writing for this long before it reads the response.
            .client_disconnect_timeout(timeouts.request)
            // Cancel the request of a client that has disconnected, even if it is parked.
            .h1_allow_half_closed(false)
            .on_connect_ext(|connection: &Connection<TcpStream>, data| {
                data.insert(connection.state());
            })
            .h1(app);
        fn_service(move |stream: TcpStream| {
            let peer = stream.peer_addr().ok();
            ready(Ok((Connection::new(stream, timeouts), peer)))
        })
        .and_then(http)
    };
    Ok(server.listen("http", listener, service)?.run())
}
