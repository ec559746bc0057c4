//! Runs a node as a server process: binds its port, opens its data directory, and serves until
//! it is asked to stop.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_server::Server;
use tokio::sync::{mpsc, oneshot};

use super::actor_config::{connect_timeout_ms, peer_message_max};
use super::{Environment, Node, listener, own_address};
use crate::config::{Limits, Settings};
use crate::core::id::Address;
use crate::core::id::writer::Member;
use crate::disk::{self, DiskError, RecoveredState};
use crate::http::{self, Acceptor, SharedState};
use crate::service::{NodeHandle, Router};
use crate::time::{SystemClock, WallClock};
use crate::transport::dial::Dialer;
use crate::transport::http::HttpTransport;

/// How long a shutdown waits for the HTTP server to finish sending its responses.
const LAST_RESPONSES: Duration = Duration::from_millis(300);

/// The number of new links that may wait for the actors' thread. Further ones are closed.
const NEW_LINKS_MAX: usize = 256;

/// The number of file descriptors reserved for uses other than client requests.
const OTHER_FILES: usize = 512;

/// The reason why a node could not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The port is in use, or the address is not one of this machine's. The node did not start.
    #[error("cannot listen on {address} (TCP): {error}")]
    Listen {
        /// The address that could not be bound.
        address: SocketAddr,
        /// The operating system's error.
        error: io::Error,
    },
    /// Another node responds at this node's address. This node did not announce itself.
    #[error(
        "{0} is held by another replica that is running; give this one its own address (SOCKET_ADDRESS)"
    )]
    AddressInUse(Address),
    /// The HTTP server failed while the node was running.
    #[error("the HTTP server failed: {0}")]
    Http(io::Error),
    /// The data directory is a copy of one that a running node uses. The node did not start.
    #[error(
        "{directory} belongs to the replica at {0}, which is running; to move that replica, stop it first; to add a replica, use an empty directory",
        directory = .1.display()
    )]
    DirectoryCopied(Member, PathBuf),
    /// The data directory could not be opened, or a write to it failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Runs one node in the current `actix_rt::System` until `stop` resolves, then shuts it down
/// gracefully.
///
/// # Errors
/// [`ServeError`] if the node cannot start, or if its HTTP server or disk fails.
pub async fn serve(settings: Settings, stop: impl Future<Output = ()>) -> Result<(), ServeError> {
    let stall_timeout = Duration::from_millis(settings.limits.client_timeout_ms);
    let listener = listener::bind(settings.listen, settings.address.port(), stall_timeout);
    let listener = listener.map_err(|(address, error)| ServeError::Listen { address, error })?;
    let address = listener.local_addr().map_err(ServeError::Http)?;
    let cannot_listen = |error| ServeError::Listen { address, error };
    let dialer = Dialer::default();
    let is_used = own_address::is_used_by_another(&dialer, &listener, settings.address).await;
    if is_used.map_err(cannot_listen)? {
        return Err(ServeError::AddressInUse(settings.address));
    }
    let (disk_failed, mut disk_failure) = oneshot::channel();
    let recovered = open_disk(&settings, &dialer, disk_failed).await?;
    raise_open_files_limit(&settings.limits);
    let environment = Environment {
        transport: Rc::new(HttpTransport::new(
            dialer.clone(),
            peer_message_max(&settings),
        )),
        wall_clock: Arc::new(SystemClock),
        seed: rand::random(),
        recovered,
    };
    let node = Rc::new(Node::start(&settings, environment));
    let server = start_http(listener, &settings, &node, dialer).map_err(cannot_listen)?;
    log::info!("{} listens on {address}", settings.address);
    let server_handle = server.handle();
    let mut server = actix_rt::spawn(server);
    tokio::select! {
        biased;
        result = &mut server => {
            let result = result.unwrap_or_else(|error| Err(io::Error::other(error)));
            result.map_err(ServeError::Http)?;
        }
        Ok(failure) = &mut disk_failure => return Err(failure.into()),
        () = stop => {}
    }
    node.stop().await;
    // Without a timeout, idle connections would hold up the graceful stop.
    let _ = tokio::time::timeout(LAST_RESPONSES, server_handle.stop(true)).await;
    // The last sync may have failed.
    match disk_failure.try_recv() {
        Ok(failure) => Err(failure.into()),
        Err(_) => Ok(()),
    }
}

fn start_http(
    listener: TcpListener,
    settings: &Settings,
    node: &Rc<Node>,
    dialer: Dialer,
) -> io::Result<Server> {
    let (handle, peer_max) = (node.handle().clone(), peer_message_max(settings));
    let base_ms = connect_timeout_ms(&settings.replication);
    let new_router = move || {
        // Each worker thread has its own connections to the other nodes.
        let transport = HttpTransport::new(dialer.clone(), peer_max)
            .with_connect_timeout(connect_timeout(handle.clone(), base_ms));
        Router::new(handle.clone(), handle.seal(Rc::new(transport)))
    };
    let shared = SharedState::new(settings.limits, peer_max);
    let (links, new_links) = mpsc::channel(NEW_LINKS_MAX);
    actix_rt::spawn(accept_links(new_links, node.clone()));
    let acceptor = Acceptor::new(&settings.limits, links);
    http::server::serve(listener, settings, acceptor, shared, new_router)
}

/// Returns the time that a forwarded request has to connect to an owner. The forwarder waits for
/// the same time to learn that a write was never sent.
fn connect_timeout(handle: NodeHandle, base_ms: u64) -> impl Fn(Address) -> Duration {
    move |owner| Duration::from_millis(handle.topology().distance_to(owner).extend(base_ms))
}

/// Registers the connections of links with this thread's runtime, and passes them to the node.
async fn accept_links(mut new_links: mpsc::Receiver<std::net::TcpStream>, node: Rc<Node>) {
    while let Some(stream) = new_links.recv().await {
        match tokio::net::TcpStream::from_std(stream) {
            Ok(stream) => node.accept_link(Box::new(stream)),
            Err(error) => log::debug!("cannot accept a link: {error}"),
        }
    }
}

/// Opens the data directory, if one is configured. A later write failure is sent to `failed`.
async fn open_disk(
    settings: &Settings,
    dialer: &Dialer,
    failed: oneshot::Sender<DiskError>,
) -> Result<Option<RecoveredState>, ServeError> {
    let Some(path) = &settings.storage.data_dir else {
        return Ok(None);
    };
    let cluster = settings.storage.cluster_name.as_deref();
    let recovered = disk::open(path, cluster, SystemClock.now_ms(), rand::random(), failed)?;
    if let Some(previous) = recovered.checkpoint.as_ref().map(|it| it.member)
        && previous.address() != settings.address
        && own_address::serves_directory(dialer, previous.address(), &recovered.directory_id).await
    {
        return Err(ServeError::DirectoryCopied(previous, path.clone()));
    }
    let keys = recovered.versions.summary().keys;
    log::info!("loaded {keys} keys from {}", path.display());
    Ok(Some(recovered.into_local()))
}

/// Raises the soft limit on open files to the hard limit, because the soft limit is often only
/// 1,024. Warns if the new limit is too low for a full server.
fn raise_open_files_limit(limits: &Limits) {
    // A forwarded request needs a second connection, to the key's owner.
    let needed = (Acceptor::capacity(limits) + limits.connections_max + OTHER_FILES) as u64;
    match rlimit::increase_nofile_limit(u64::MAX) {
        Ok(allowed) if allowed < needed => log::warn!(
            "the limit on open files is {allowed}, but connections-max needs {needed}; raise the hard limit (ulimit -Hn) or lower connections-max"
        ),
        Ok(_) => {}
        Err(error) => log::warn!("cannot raise the limit on open files: {error}"),
    }
}
