//! The Redis port for the simulator. It runs on the actors' thread, and over in-memory streams.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use tokio::io::{DuplexStream, duplex};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::{JoinHandle, spawn_local};

use super::connection::Arrival;
use super::connection::socket::ClientStream;
use super::exec::origin::SEND_BYTES;
use super::port::{Port, Worker};
use super::state::PortState;
use super::state::pace::CommandTimer;
use crate::budget::{BodyBudget, ResponseBudget};
use crate::config::Settings;
use crate::core::id::{Address, Scope, Zone};
use crate::security::Security;
use crate::service::site::SiteHandle;
use crate::service::{Router, ServiceError, Succession, site};

impl ClientStream for DuplexStream {
    fn cork(&self) {}

    fn has_hung_up(&self) -> bool {
        false
    }
}

/// A node's Redis port that uses in-memory streams instead of sockets.
pub struct EmbeddedPort {
    pub(crate) port: Arc<Port>,
    worker: Rc<Worker>,
    new_router: Box<dyn Fn() -> Router>,
    tasks: RefCell<Vec<JoinHandle<()>>>,
    is_open: Cell<bool>,
}

impl fmt::Debug for EmbeddedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EmbeddedPort").finish_non_exhaustive()
    }
}

impl EmbeddedPort {
    pub(crate) fn start(
        run: u64,
        settings: &Settings,
        new_router: impl Fn() -> Router + Clone + 'static,
        site: SiteHandle,
    ) -> Self {
        super::random::reseed(run);
        let limit = settings.limits.bodies_max_bytes;
        let bodies = BodyBudget::with_limit(limit);
        let responses = ResponseBudget::with_limit(limit);
        let state = PortState::new(run, settings, Security::default(), bodies, responses, site);
        // The simulator has no worker threads, so all commands from peers run on this thread.
        let port = Arc::new(Port::new(state, Arc::new(Semaphore::new(0))));
        Self {
            new_router: Box::new(new_router.clone()),
            worker: Rc::new(Worker::new(port.clone(), move || Some(new_router()))),
            port,
            tasks: RefCell::default(),
            is_open: Cell::new(true),
        }
    }

    /// Makes each command take the simulated time that `timer` returns. Only the first call has an
    /// effect.
    pub fn time_commands(&self, timer: Box<dyn CommandTimer>) {
        self.port.state.command_timer.get_or_init(|| timer);
    }

    /// Opens a connection, unless the Redis port refuses new connections.
    pub fn connect(&self) -> Option<DuplexStream> {
        let (client, mut server) = self.is_open.get().then(|| duplex(SEND_BYTES))?;
        let worker = self.worker.clone();
        let arrival = Arrival {
            address: self.client_address(),
            login_time: self.port.state.client_timeout(),
            is_at_sentinel: false,
            delay: self.port.delay_stop(),
        };
        let mut tasks = self.tasks.borrow_mut();
        tasks.retain(|it| !it.is_finished());
        tasks.push(spawn_local(async move {
            let (close, closing) = oneshot::channel();
            let signal = async {
                worker.closing().await;
                drop(close);
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = worker.serve(&mut server, arrival, closing) => {}
                () = signal => {}
            }
        }));
        Some(client)
    }

    /// Returns a client address that is derived from this process's ID. The node that runs relayed
    /// commands identifies a client by its address and client ID, and client IDs alone repeat
    /// across processes.
    fn client_address(&self) -> SocketAddr {
        let [low, high, ..] = self.port.state.run.to_le_bytes();
        ([127, 0, 0, 1], u16::from_le_bytes([low, high])).into()
    }

    /// Stops the Redis port as in a planned shutdown. The node itself must stop only afterwards. It
    /// must first use the `Succession` to hand its writes to another replica.
    pub async fn stop(&self) -> Succession {
        let router = (self.new_router)();
        let succession = self.port.prepare_stop(router.handle()).await;
        self.port.stop(router, || self.is_open.set(false)).await;
        succession
    }

    /// True once a planned stop has finished waiting for another owner to catch up. Until then, the
    /// node serves as usual.
    pub fn is_handing_over(&self) -> bool {
        self.port.state.shutdown.is_finishing_groups()
    }

    /// Makes this node's site serve the keys of the site `lost`, as `causet take-over` does.
    ///
    /// # Errors
    ///
    /// Fails if the node refuses the takeover.
    pub async fn take_over(&self, lost: &Zone) -> Result<(), ServiceError> {
        site::take_over(Some(self.site()), lost).await.map(drop)
    }

    /// Ends the wait of this node's site for the other sites, as `causet resume` does.
    ///
    /// # Errors
    ///
    /// Fails if the node has no home.
    pub async fn resume(&self) -> Result<(), ServiceError> {
        site::resume(Some(self.site())).await.map(drop)
    }

    /// Makes this node its site's home, as `causet promote` does.
    ///
    /// # Errors
    ///
    /// Fails if the node refuses the promotion.
    pub async fn promote(&self) -> Result<(), ServiceError> {
        site::promote(Some(self.site())).await.map(drop)
    }

    /// Ends all connections at once, as a crash would.
    pub fn halt(&self) {
        self.is_open.set(false);
        self.tasks.take().iter().for_each(JoinHandle::abort);
    }

    /// True if the node fails `/ready?linked` for lack of a home.
    pub fn is_cut_off(&self) -> bool {
        self.site().read(|view, now| !view.homes.has_home(now))
    }

    /// Returns the node that this node regards as the home of `scope`: the one that runs the Redis
    /// commands for that scope's keys.
    pub fn home(&self, scope: Scope) -> Option<Address> {
        self.site().read(|view, _| view.homes.home(scope))
    }

    fn site(&self) -> &SiteHandle {
        &self.port.state.site.handle
    }
}
