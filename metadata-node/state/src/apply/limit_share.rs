//! Counts and checks the [shares](crate::limit_share) of tokens.
//!
//! A command is checked on its result, and undone if it exceeds a share. Append units are too frequent for that, and are
//! checked beforehand.
//!
//! Design: `docs/dev/design/state-limits.md`.

use std::mem::take;

use carnax_core::limits;
use carnax_core::name::TokenId;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::UnitCommit;

use crate::command::{Command, Outcome};
use crate::feature_level::FeatureLevel;
use crate::limit_share::{self, Amounts, Holding, Limit, Shares};
use crate::log::segment::Moment;
use crate::producer::kafka::Batch;
use crate::state::State;

const OF_TOPICS: &[Limit] = &[Limit::Topics, Limit::Partitions];
const OF_MEMBERS: &[Limit] = &[Limit::Groups, Limit::Members, Limit::Subscriptions, Limit::ClassicBytes];
const OF_OFFSETS: &[Limit] = &[
    Limit::Groups,
    Limit::Offsets,
    Limit::OffsetMetadataBytes,
    Limit::PendingOffsets,
    Limit::TransactionParts,
];
const OF_SUBJECTS: &[Limit] = &[Limit::Subjects, Limit::SchemaVersions, Limit::SchemaBytes];

/// The use of a limit in the whole cluster.
pub(super) struct Fill {
    /// Part of stored replies.
    pub(super) name: &'static str,
    pub(super) used: u64,
    pub(super) max: u64,
}

impl State {
    /// Applies a command, unless its result exceeds a share.
    pub(super) fn dispatch_within_shares(&mut self, at: Moment, command: &Command) -> Outcome {
        let (token, limits) = self.demand(command);

        // Predicting what a command adds would need a second implementation of each. It is applied instead,
        // and undone by returning to a clone. The clone makes the command copy what it changes, so it is
        // taken only when a refusal is possible: no share ends below 80% of a limit, and no command takes a
        // limit from half to 80%.
        let is_scarce = limits.iter().map(|limit| self.fill(*limit)).any(|fill| fill.used >= fill.max / 2);
        let before = (is_scarce && at.level >= FeatureLevel::LIMIT_SHARES).then(|| self.clone());

        let outcome = command.dispatch(self, at);
        let owners = self.count_shares(token.as_ref());
        let Some(before) = before else { return outcome };

        // Only growth is checked. A token can exceed its share without any action, when others use the free
        // room. It must still be able to change and delete what it has. The growth counts for the owner of a
        // holding, which need not be the caller.
        let mut grown = limits.iter().filter(|limit| self.fill(**limit).used > before.fill(**limit).used);
        let checked = grown.try_for_each(|&limit| {
            let has_grown =
                |owner: &&TokenId| self.shares.held(owner, limit) > before.shares.held(owner, limit);
            let own = owners.iter().filter(has_grown).map(|owner| self.shares.held(owner, limit)).max();
            self.check_growth(limit, own.unwrap_or(0), 0)
        });

        if checked.is_err() {
            *self = before;
        }
        checked.and(outcome)
    }

    /// Checks the shares of a unit, apart from those of its transaction.
    pub(super) fn check_unit_shares(
        &self,
        unit: &UnitCommit,
        kafka: Option<Batch<'_>>,
    ) -> Result<(), Problem> {
        let Some(token) = &unit.token else { return Ok(()) };
        let check =
            |holding: &Holding, limit, added: u64| self.check_share(holding, Some(token), limit, added);
        let slices = unit.slices.len() as u64;
        if let Some(stamp) = &unit.idempotency {
            let holding = Holding::Keys(stamp.principal.as_str().into());
            check(&holding, Limit::Keys, 1)?;
            check(&holding, Limit::ReplySlices, slices)?;
        }
        if let (Some(once), [slice]) = (unit.once, &unit.slices[..])
            && self.once.get((slice.topic, once.digest)).is_none()
        {
            check(&Holding::OnceKeys(slice.topic), Limit::OnceKeys, 1)?;
        }
        if let Some(stamp) = &unit.producer {
            let holding = Holding::Producer(stamp.producer.clone());
            check(&holding, Limit::Producers, self.producers.get(&stamp.producer).is_none().into())?;
            check(&holding, Limit::ReplySlices, slices.saturating_sub(self.producers.freed_by(stamp)))?;
        }
        if let Some(Batch { stamp, known: None, .. }) = kafka {
            check(&Holding::KafkaProducer(stamp.producer), Limit::KafkaPartitions, 1)?;
        }
        if let Some(moved) = &unit.group {
            let holding = Holding::Group(moved.group.clone());
            let group = self.groups.by_name.get(&moved.group);
            let new = moved
                .offsets
                .iter()
                .filter(|offset| group.is_none_or(|group| group.offsets.get(offset.on).is_none()));
            check(&holding, Limit::Groups, group.is_none().into())?;
            check(&holding, Limit::Offsets, new.count() as u64)?;
        }
        Ok(())
    }

    /// Checks that the owner of a holding, or else the caller, may take more of a limit.
    pub(super) fn check_share(
        &self,
        holding: &Holding,
        caller: Option<&TokenId>,
        limit: Limit,
        added: u64,
    ) -> Result<(), Problem> {
        let Fill { used, max, .. } = self.fill(limit);
        if added == 0 || limit_share::fits(used + added, used + added, max) {
            return Ok(());
        }
        let Some(owner) = self.shares.owner(holding).or(caller) else { return Ok(()) };
        self.check_growth(limit, self.shares.held(owner, limit), added)
    }

    /// Checks that a holder with `own` may take more of a limit.
    pub(super) fn check_growth(&self, limit: Limit, own: u64, added: u64) -> Result<(), Problem> {
        let Fill { name, used, max } = self.fill(limit);
        if limit_share::fits(own + added, used + added, max) {
            return Ok(());
        }
        let reason = match limit {
            Limit::Topics | Limit::Partitions => Reason::TopicShareUsedUp,
            // Only the end of a transaction frees its ranges, so it must not wait for them.
            Limit::OpenRanges => Reason::TransactionShareUsedUp,
            _ => Reason::ShareUsedUp,
        };
        Err(limit_share::refusal(reason, name, max))
    }

    /// Counts the holdings that have changed, and returns their owners. The caller gets those without one.
    pub(crate) fn count_shares(&mut self, caller: Option<&TokenId>) -> Vec<TokenId> {
        // Most append units change none.
        if self.shares.changed.is_empty()
            && self.groups.changed.is_empty()
            && self.kafka_producers.changed.is_empty()
            && self.transactions.changed.is_empty()
            && self.groups.pending.changed.is_empty()
            && self.transactions.parts.changed.is_empty()
        {
            return Vec::new();
        }
        let mut changed = take(&mut self.shares.changed);
        changed.extend(take(&mut self.groups.changed).into_iter().map(Holding::Group));
        changed.extend(take(&mut self.kafka_producers.changed).into_iter().map(Holding::KafkaProducer));
        changed.extend(take(&mut self.transactions.changed).into_iter().map(Holding::Transaction));
        for producer in take(&mut self.groups.pending.changed)
            .into_iter()
            .chain(take(&mut self.transactions.parts.changed))
        {
            changed.extend(
                self.transactions.of_producer(producer).map(|(id, _)| Holding::Transaction(id.clone())),
            );
        }
        let mut owners = Vec::new();
        for holding in changed {
            let Some(owner) = self.shares.owner(&holding).or(caller).cloned() else { continue };
            let amounts = self.amounts(&holding);
            self.shares.set(holding, &owner, amounts);
            owners.push(owner);
        }
        owners
    }

    /// Counts all holdings from the beginning.
    pub(crate) fn recounted_shares(&self) -> Shares {
        let mut shares = Shares::default();
        for (holding, owner) in self.shares.owners() {
            let amounts = self.amounts(&holding);
            shares.set(holding, &owner, amounts);
        }
        shares
    }

    /// Empty if the holding does not exist.
    pub(crate) fn amounts(&self, holding: &Holding) -> Amounts {
        let amounts = match holding {
            Holding::Topic(id) => self.topics.get(*id).map(|topic| {
                vec![(Limit::Topics, 1), (Limit::Partitions, u64::from(topic.partition_count()))]
            }),
            Holding::Keys(principal) => self
                .keys
                .of_principal(principal)
                .map(|own| vec![(Limit::Keys, own.keys), (Limit::ReplySlices, own.slices)]),
            Holding::OnceKeys(topic) => Some(vec![(Limit::OnceKeys, self.once.count(*topic))]),
            Holding::Producer(id) => self
                .producers
                .get(id)
                .map(|producer| vec![(Limit::Producers, 1), (Limit::ReplySlices, producer.slices())]),
            Holding::KafkaProducer(id) => {
                Some(vec![(Limit::KafkaPartitions, self.kafka_producers.partitions_of(*id))])
            }
            Holding::Transaction(id) => self.transactions.get(id).map(|known| {
                let (producer, parts, pending) =
                    (known.pair.producer, &self.transactions.parts, &self.groups.pending);
                vec![
                    (Limit::TransactionalIds, 1),
                    (Limit::TransactionParts, parts.count(producer) as u64),
                    (Limit::OpenRanges, parts.ranges_of(producer) as u64),
                    (Limit::PendingOffsets, pending.count(producer) as u64),
                    (Limit::Offsets, pending.count(producer) as u64),
                    (Limit::OffsetMetadataBytes, pending.metadata_bytes_of(producer)),
                ]
            }),
            Holding::Group(name) => self.groups.by_name.get(name).map(|group| {
                vec![
                    (Limit::Groups, 1),
                    (Limit::Members, group.member_count() as u64),
                    (
                        Limit::Subscriptions,
                        group.members.values().map(|member| member.subscription.len()).sum(),
                    ),
                    (Limit::ClassicBytes, group.classic_bytes()),
                    (Limit::Offsets, group.offsets.len()),
                    (Limit::OffsetMetadataBytes, group.offsets.metadata_bytes()),
                ]
            }),
            Holding::Subject(name) => self.registry.subjects.contains_key(name).then(|| {
                let schemas = self
                    .registry
                    .versions_of(name)
                    .filter_map(|version| self.registry.schemas().get(&version.id));
                vec![
                    (Limit::Subjects, 1),
                    (Limit::SchemaVersions, self.registry.versions_of(name).count() as u64),
                    (Limit::SchemaBytes, schemas.map(|schema| schema.bytes() as u64).sum()),
                ]
            }),
        };
        amounts.into_iter().flatten().filter(|(_, amount)| *amount > 0).collect()
    }

    /// The token that gets what a command creates, and the limits of which the command may take more.
    fn demand(&self, command: &Command) -> (Option<TokenId>, &'static [Limit]) {
        match command {
            Command::CreateTopic { request, .. } => (request.token.clone(), OF_TOPICS),
            Command::AlterTopic(_) => (None, OF_TOPICS),
            Command::RaiseProducerEpoch(request) => (request.token.clone(), &[Limit::Producers]),
            Command::OpenTransactionalProducer(request) => {
                (request.token.clone(), &[Limit::TransactionalIds])
            }
            Command::AddToTransaction(_) => (None, &[Limit::TransactionParts]),
            Command::StageOffsets(request) => {
                (self.shares.owner(&Holding::Transaction(request.id.clone())).cloned(), OF_OFFSETS)
            }
            Command::CommitOffsets(request) => (request.token.clone(), OF_OFFSETS),
            Command::JoinGroup(request) => (request.token.clone(), OF_MEMBERS),
            Command::JoinClassicGroup(request) => (request.token.clone(), OF_MEMBERS),
            Command::AssignClassicGroup(_) => (None, OF_MEMBERS),
            Command::RegisterSchema(request) => (request.token.clone(), OF_SUBJECTS),
            Command::ConfigureSubject(request) => (request.token.clone(), OF_SUBJECTS),
            _ => (None, &[]),
        }
    }

    pub(super) fn fill(&self, limit: Limit) -> Fill {
        let Self { topics, keys, producers, transactions, groups, registry, .. } = self;
        let settings = &self.settings.typed;
        let sum = |name, used, max| Fill { name, used, max };
        let rows = |name, used: usize, max| Fill { name, used: used as u64, max };
        match limit {
            Limit::Topics => rows("topics", topics.by_id.len(), limits::TOPICS_MAX as u64),
            Limit::Partitions => sum("partitions", topics.partition_count, limits::PARTITIONS_MAX as u64),
            Limit::Keys => rows("idempotency.max", keys.len(), settings.idempotency_keys_max),
            Limit::OnceKeys => rows("idempotency.once.max", self.once.len(), settings.once_keys_max),
            Limit::Producers => rows("producer.max", producers.len(), settings.producers_max),
            Limit::ReplySlices => sum(
                "slices_in_stored_replies",
                producers.slices() + keys.slices(),
                limits::REMEMBERED_SLICES_MAX,
            ),
            Limit::KafkaPartitions => rows(
                "kafka.producer.partitions.max",
                self.kafka_producers.partition_count(),
                settings.kafka_partitions_max,
            ),
            Limit::TransactionalIds => {
                rows("kafka.transaction.ids.max", transactions.len(), settings.transactional_ids_max)
            }
            Limit::TransactionParts => rows(
                "partitions_in_transactions",
                transactions.parts.len(),
                limits::OPEN_PARTITIONS_MAX as u64,
            ),
            // Each range keeps two slices from being merged: its own, and the one after it.
            Limit::OpenRanges => {
                rows("open_ranges", transactions.parts.range_count(), settings.slices_max / 4)
            }
            Limit::PendingOffsets => {
                rows("offsets_in_transactions", groups.pending.len(), limits::PENDING_OFFSETS_MAX as u64)
            }
            Limit::Groups => rows("groups", groups.by_name.len(), limits::GROUPS_MAX as u64),
            Limit::Members => sum("members", groups.member_count, limits::MEMBERS_MAX as u64),
            Limit::Subscriptions => {
                sum("subscribed_topics", groups.interest.count, limits::SUBSCRIBED_TOPICS_MAX)
            }
            Limit::ClassicBytes => {
                sum("classic_group_bytes", groups.classic_bytes, limits::CLASSIC_BYTES_MAX)
            }
            Limit::Offsets => sum(
                "committed_offsets",
                groups.offset_count + groups.pending.len() as u64,
                limits::GROUP_OFFSETS_MAX,
            ),
            Limit::OffsetMetadataBytes => sum(
                "offset_metadata_bytes",
                groups.metadata_bytes + groups.pending.metadata_bytes(),
                carnax_rpc::ALL_OFFSET_METADATA_BYTES_MAX,
            ),
            Limit::Subjects => rows("subjects", registry.subjects.len(), limits::SUBJECTS_MAX as u64),
            Limit::SchemaVersions => {
                rows("schema_versions", registry.versions().len(), limits::SCHEMA_VERSIONS_MAX as u64)
            }
            Limit::SchemaBytes => rows("schema_bytes", registry.bytes(), limits::REGISTRY_BYTES_MAX as u64),
        }
    }
}
