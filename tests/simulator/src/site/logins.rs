//! Users who log in, keep their logins alive, change regions and log out.

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::Region;
use super::client::{Action, Client, Connections};
use crate::violation::Violation;

/// A login is not judged this close to its deadline, which allows for the nodes' clocks.
const CLOCK_MARGIN_MS: u64 = 1_000;
/// The time to live with which a second device tries to outlast a logout.
const STUBBORN_TTL_MS: u64 = 3_600_000;

#[derive(Debug)]
struct Login {
    key: String,
    region: Region,
    metadata: String,
    /// When the last write was sent or, for a logout, acknowledged.
    written_ms: u64,
}

#[derive(Debug)]
pub(super) struct Logins {
    /// The login of each user, if there is one.
    active: Vec<Option<Login>>,
    /// The user who has visited last.
    turn: usize,
    ended: Vec<Login>,
}

impl Logins {
    pub(super) fn new(users: usize) -> Self {
        Self {
            active: (0..users).map(|_| None).collect(),
            turn: 0,
            ended: Vec::new(),
        }
    }

    /// Makes the next user's request.
    pub(super) async fn visit(
        &mut self,
        client: &mut Client<'_, impl Connections>,
    ) -> Result<(), Violation> {
        self.turn = (self.turn + 1) % self.active.len();
        let mut login = match self.active[self.turn].take() {
            None => log_in(client).await?,
            Some(login) => login.extend(client).await?,
        };
        if let Some(login) = login.take_if(|_| client.rng.random_bool(0.03)) {
            self.ended.extend(login.log_out(client).await?);
        }
        self.active[self.turn] = login;
        Ok(())
    }

    /// Presents the key of any ended login.
    pub(super) async fn try_ended(
        &self,
        client: &mut Client<'_, impl Connections>,
    ) -> Result<(), Violation> {
        let region = client.any_region();
        match self.ended.choose(&mut client.rng) {
            Some(login) => login.check_ended(client, region).await,
            None => Ok(()),
        }
    }

    pub(super) async fn audit(
        &self,
        client: &mut Client<'_, impl Connections>,
        region: Region,
    ) -> Result<(), Violation> {
        for login in self.active.iter().flatten() {
            let answer = client.call(region, &login.key, Action::Get, "").await?;
            if answer.is_some_and(|it| !it.exists) {
                login.check_expired(client)?;
            }
        }
        for login in &self.ended {
            login.check_ended(client, region).await?;
        }
        Ok(())
    }
}

async fn log_in(client: &mut Client<'_, impl Connections>) -> Result<Option<Login>, Violation> {
    let key = client.new_key("login");
    let region = client.any_region();
    let written_ms = client.now_ms();
    let put = Action::Put(r#"{"user":7}"#.to_owned(), Some(client.load.login_ttl_ms));
    let answer = client.call(region, &key, put, "").await?;
    Ok(answer.map(|answer| {
        client.count("logins");
        Login {
            key,
            region,
            metadata: answer.metadata,
            written_ms,
        }
    }))
}

impl Login {
    /// Touches the login. Returns `None` if it has ended for a good reason.
    async fn extend(
        mut self,
        client: &mut Client<'_, impl Connections>,
    ) -> Result<Option<Self>, Violation> {
        if client.rng.random_bool(0.03) {
            self.region = self.region.other();
        }
        self.region = client.situation.route(self.region);
        let ttl_ms = client.load.login_ttl_ms;
        let action = if client.rng.random_bool(0.3) {
            Action::Save(ttl_ms)
        } else {
            Action::Touch(ttl_ms)
        };
        let sent_ms = client.now_ms();
        let Some(answer) = client
            .call(self.region, &self.key, action, &self.metadata)
            .await?
        else {
            return Ok(Some(self));
        };
        if answer.exists {
            client.count("logins extended");
            self.metadata = answer.metadata;
            self.written_ms = sent_ms;
            return Ok(Some(self));
        }
        if answer.is_flagged {
            client.count("logins out of reach");
        } else {
            self.check_expired(client)?;
            client.count("logins expired");
        }
        Ok(None)
    }

    /// Deletes the login, while a second device saves it in the other region.
    async fn log_out(
        mut self,
        client: &mut Client<'_, impl Connections>,
    ) -> Result<Option<Self>, Violation> {
        let Some(answer) = client
            .call(self.region, &self.key, Action::Delete, &self.metadata)
            .await?
        else {
            return Ok(None);
        };
        let save = Action::Save(STUBBORN_TTL_MS);
        let saved = client
            .call(self.region.other(), &self.key, save, "")
            .await?;
        client.count(if saved.is_some_and(|it| it.exists) {
            "contested logouts"
        } else {
            "other logouts"
        });
        self.metadata = answer.metadata;
        self.written_ms = client.now_ms();
        Ok(Some(self))
    }

    /// Checks that the login, which is absent, may have expired.
    fn check_expired(&self, client: &Client<'_, impl Connections>) -> Result<(), Violation> {
        if client.now_ms() + CLOCK_MARGIN_MS < self.written_ms + client.load.login_ttl_ms {
            return Err(client.violation("login ended", &format!("{self:?}")));
        }
        Ok(())
    }

    /// Checks the logout for its user or, once the cluster has settled, for any client.
    async fn check_ended(
        &self,
        client: &mut Client<'_, impl Connections>,
        region: Region,
    ) -> Result<(), Violation> {
        let is_settled = client.situation.has_settled_after(self.written_ms);
        let metadata = if is_settled { "" } else { &self.metadata };
        let answer = client
            .call(region, &self.key, Action::Get, metadata)
            .await?;
        if answer.is_some_and(|it| it.exists && !it.is_flagged) {
            return Err(client.violation("logout undone", &format!("in {region:?}: {self:?}")));
        }
        Ok(())
    }
}
