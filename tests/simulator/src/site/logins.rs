//! Users who log in, keep their logins alive, change regions and log out.
//!
//! A login that is a string is used as PHP uses it: each visit reads it, and saves it with a plain
//! SET. It holds the time of its last change, so a reader can tell an outdated one.

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::Region;
use super::client::{Action, Answer, Client, Connections, LoginForm};
use crate::violation::Violation;

/// A login is not judged this close to its deadline, which allows for the nodes' clocks.
const CLOCK_MARGIN_MS: u64 = 1_000;
/// The time to live with which a second device tries to outlast a logout.
const STUBBORN_TTL_MS: u64 = 3_600_000;
/// After this pause, all clocks agree that a write is later than the previous one.
const SKEW_MAX_MS: u64 = 250;
/// The text before the number in a login's string.
pub(super) const STRING_LABEL: &str = "changed-";

#[derive(Debug)]
struct Login {
    key: String,
    region: Region,
    metadata: String,
    /// When the last write was sent or, for a logout, acknowledged.
    written_ms: u64,
    /// The number in the last acknowledged save; `None` unless the login is a string.
    changed_ms: Option<u64>,
    /// When a stray visit last created the key in the other region.
    strayed_ms: Option<u64>,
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
            Some(login) if login.changed_ms.is_some() => login.view_page(client).await?,
            Some(login) => login.extend(client).await?,
        };
        if let Some(login) =
            login.take_if(|it| client.rng.random_bool(0.03) && it.is_united(client))
        {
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
            if let Some(answer) = answer {
                login.check_current(&answer, client)?;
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
    let changed_ms = (client.login_form() == LoginForm::String).then_some(written_ms);
    let text = changed_ms.map_or_else(|| r#"{"user":7}"#.to_owned(), string_of);
    let put = Action::Put(text, Some(client.load.login_ttl_ms));
    let answer = client.call(region, &key, put, "").await?;
    Ok(answer.map(|answer| {
        client.count("logins");
        Login {
            key,
            region,
            metadata: answer.metadata,
            written_ms,
            changed_ms,
            strayed_ms: None,
        }
    }))
}

fn string_of(changed_ms: u64) -> String {
    format!("{STRING_LABEL}{changed_ms}")
}

impl Login {
    /// Reads and saves a string. Returns `None` if the login has ended for a good reason, or if its
    /// state is unknown.
    async fn view_page(
        mut self,
        client: &mut Client<'_, impl Connections>,
    ) -> Result<Option<Self>, Violation> {
        if client.rng.random_bool(0.03) {
            self.region = self.region.other();
        }
        self.region = client.situation.route(self.region);
        let Some(read) = client
            .call(self.region, &self.key, Action::Get, &self.metadata)
            .await?
        else {
            return Ok(Some(self));
        };
        if !read.is_flagged {
            self.check_current(&read, client)?;
        }
        if read.number < self.changed_ms {
            client.count(if read.is_flagged {
                "logins out of reach"
            } else {
                "logins expired"
            });
            return Ok(None);
        }
        if client.rng.random_bool(0.1) {
            self.stray(client).await?;
        }
        let sent_ms = client.now_ms();
        let kept = self.changed_ms.filter(|_| client.rng.random_bool(0.6));
        let changed_ms = kept.unwrap_or(sent_ms);
        let set = Action::Put(string_of(changed_ms), Some(client.load.login_ttl_ms));
        let saved = client
            .call(self.region, &self.key, set, &read.metadata)
            .await?;
        Ok(saved.filter(|it| it.exists).map(|saved| {
            client.count("logins extended");
            Self {
                metadata: saved.metadata,
                written_ms: sent_ms,
                changed_ms: Some(changed_ms),
                ..self
            }
        }))
    }

    /// Views one page in the other region, which saves an empty login if it finds none.
    async fn stray(&mut self, client: &mut Client<'_, impl Connections>) -> Result<(), Violation> {
        let region = self.region.other();
        let read = client.call(region, &self.key, Action::Get, "").await?;
        if read.is_some_and(|it| !it.exists) {
            let set = Action::Put(string_of(0), Some(client.load.login_ttl_ms));
            client.call(region, &self.key, set, "").await?;
            client.count("stray logins");
            self.strayed_ms = Some(client.now_ms());
            client.sleep_ms(SKEW_MAX_MS).await;
        }
        Ok(())
    }

    /// False while the other region may have an empty login under this key, which would look like
    /// an undone logout.
    fn is_united(&self, client: &Client<'_, impl Connections>) -> bool {
        self.strayed_ms
            .is_none_or(|ms| client.situation.has_settled_after(ms))
    }

    /// Checks that a read has found the last save, unless the login may have expired.
    fn check_current(
        &self,
        read: &Answer,
        client: &Client<'_, impl Connections>,
    ) -> Result<(), Violation> {
        if !read.exists {
            return self.check_expired(client);
        }
        if read.number < self.changed_ms {
            return Err(client.violation("last save lost", &format!("{read:?} for {self:?}")));
        }
        Ok(())
    }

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
