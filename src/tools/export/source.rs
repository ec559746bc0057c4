//! Chooses the replica that a shard is read from: the first one that has all writes that the
//! members reported at the start of the export.

use super::error::{ExportError, SourceRefusal};
use crate::core::id::Address;
use crate::core::id::writer::ShardRange;
use crate::core::replica::recovery::survey::{NodeReport, Survey};
use crate::core::sharding::slots::SlotSet;
use crate::prose::and_list;
use crate::status::report::ClusterStatus;
use crate::tools::admin::{AdminClient, AdminError, Endpoint, ExportStream, Patience};

/// The replicas from which the shards can be exported, according to one shard map.
pub(super) struct Sources<'a> {
    pub(super) client: &'a AdminClient,
    /// The node that the user selected.
    pub(super) node: &'a Endpoint,
    /// The status of `node`. Its shard map defines the shards of the export.
    pub(super) status: ClusterStatus,
    pub(super) survey: &'a Survey,
}

impl Sources<'_> {
    /// Starts the export of one shard, and returns the replica that sends it. Waits while the
    /// replicas that respond are catching up.
    pub(super) async fn open(
        &self,
        range: ShardRange,
        mut patience: Patience,
    ) -> Result<(Endpoint, ExportStream), ExportError> {
        let shard = range.shard().to_string();
        let slots = SlotSet::of_range(range);
        let mut owners = self.owners(&shard);
        loop {
            let mut transient = None;
            let mut denied = None;
            let mut permanent = None;
            for owner in std::mem::take(&mut owners) {
                match self.try_owner(owner, &slots).await {
                    Ok(stream) => return Ok((self.endpoint(owner), stream)),
                    Err(refusal) if refusal.is_transient() => {
                        owners.push(owner);
                        transient.get_or_insert(refusal);
                    }
                    Err(SourceRefusal::Failed(error @ AdminError::Denied { .. })) => {
                        denied = Some(error);
                    }
                    Err(refusal) => permanent = Some(refusal),
                }
            }
            if !self
                .client
                .status(self.node)
                .await?
                .has_same_map(&self.status)
            {
                return Err(ExportError::Resharded);
            }
            let waited = match (transient, denied, permanent) {
                (Some(refusal), ..) => patience.wait(refusal).await,
                (None, Some(error), _) => return Err(ExportError::ShardDenied(shard, error)),
                (None, None, Some(refusal @ SourceRefusal::Incomplete(..))) => Err(refusal),
                (None, None, Some(refusal)) => {
                    return Err(ExportError::ShardUnreachable(shard, refusal));
                }
                (None, None, None) => return Err(ExportError::ShardDown(shard)),
            };
            waited.map_err(|refusal| ExportError::ShardBehind(shard.clone(), refusal))?;
        }
    }

    /// Returns the owners of `shard` that have reported their writes, starting with the node that
    /// the user selected.
    fn owners(&self, shard: &str) -> Vec<Address> {
        let silent = self.survey.silent();
        let members = self.status.members.iter();
        let owners = members.filter(|it| it.shard_id.as_deref() == Some(shard));
        let mut owners: Vec<Address> = owners.map(|it| it.address).collect();
        owners.retain(|owner| !silent.contains(owner));
        owners.sort_by_key(|owner| !self.is_selected(*owner));
        owners
    }

    fn is_selected(&self, member: Address) -> bool {
        member == self.status.own_address()
    }

    /// Returns the endpoint at which to contact `member`. The selected node keeps the endpoint that
    /// the user gave, because the address that the node advertises may be unreachable from here, as
    /// in a container.
    fn endpoint(&self, member: Address) -> Endpoint {
        if self.is_selected(member) {
            self.node.clone()
        } else {
            self.node.of_member(member)
        }
    }

    async fn try_owner(
        &self,
        owner: Address,
        slots: &SlotSet,
    ) -> Result<ExportStream, SourceRefusal> {
        let endpoint = self.endpoint(owner);
        // The shard map is checked before and after the request. The node takes the snapshot for
        // the export between the two checks, so the snapshot follows the expected map.
        let status = self.check_map(&endpoint).await?;
        let export = self.client.export(&endpoint).await;
        let (report, stream) = export.map_err(|error| self.explain(error.into(), &status))?;
        self.check_map(&endpoint).await?;
        self.check_report(owner, &report, slots)?;
        Ok(stream)
    }

    /// Turns `NotReady` into `Incomplete` if the replica is waiting to copy keys from members that
    /// are down. Returns any other refusal unchanged.
    fn explain(&self, refusal: SourceRefusal, status: &ClusterStatus) -> SourceRefusal {
        let silent = self.survey.silent();
        let awaited = and_list(status.awaited().filter(|it| silent.contains(it)));
        match refusal {
            SourceRefusal::NotReady(node, _) if !awaited.is_empty() && !status.pending => {
                SourceRefusal::Incomplete(node, awaited)
            }
            refusal => refusal,
        }
    }

    async fn check_map(&self, endpoint: &Endpoint) -> Result<ClusterStatus, SourceRefusal> {
        let status = self.client.status(endpoint).await?;
        status
            .has_same_map(&self.status)
            .then_some(status)
            .ok_or_else(|| SourceRefusal::OtherMap(endpoint.clone()))
    }

    fn check_report(
        &self,
        owner: Address,
        report: &NodeReport,
        slots: &SlotSet,
    ) -> Result<(), SourceRefusal> {
        let endpoint = self.endpoint(owner);
        let missing = self.survey.missing_at(report);
        // The identity of the selected node is not checked, because it may be a load balancer,
        // behind which any member responds.
        if !self.is_selected(owner) && !self.survey.is_peer(owner, &report.identity) {
            Err(SourceRefusal::Foreign(endpoint))
        } else if report.owned_slots != *slots {
            Err(SourceRefusal::OtherMap(endpoint))
        } else if missing.is_empty() {
            Ok(())
        } else {
            Err(SourceRefusal::Behind(endpoint, and_list(missing)))
        }
    }
}
