//! The handler of each API.

use std::sync::Arc;

use carnax_frontend_base::access::Caller;
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_kafka::message::Message;
use carnax_kafka::message::cluster::DescribeClientQuotasRequest;
use carnax_kafka::message::consumer_group::ConsumerGroupHeartbeatRequest;
use carnax_kafka::message::coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use carnax_kafka::message::producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use carnax_kafka::message::share::group::ShareGroupHeartbeatRequest;
use carnax_kafka::{ApiKey, DecodeError, KafkaError, Reader};
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::awaited_offsets::AwaitedOffsets;
use super::deferred_close::DeferredClose;
use super::handlers::absent::{self, Reason};
use super::handlers::configs::alter::OtherEntries;
use super::handlers::fetch::session::FetchSession;
use super::handlers::groups::coordinator::LastReferral;
use super::handlers::groups::membership::Client;
use super::handlers::groups::share::{self, session::ShareSession};
use super::handlers::groups::{admin, consumer, consumer_describe, coordinator, membership, offsets};
use super::handlers::transaction::{self, ProducerRequest};
use super::handlers::{
    acls, configs, describe_cluster, fetch, leader_epoch, list_offsets, metadata, partition_state,
    partitions, producer_id, quorum, topics,
};
use super::lanes::ConnectionLanes;
use super::memory::Reservation;
use super::reply::{EncodedResponse, Envelope};
use super::server::KafkaServer;
use super::transaction_numbers::TransactionNumbers;

/// What serves an API. All but calls are served by the session.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Route {
    ApiVersions,
    SaslHandshake,
    SaslAuthenticate,
    Produce,
    Call(Handler),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Handler {
    /// Is dropped when the client closes the connection.
    Plain(Function),
    /// Decides by itself what a closed connection means, because a member may leave or acknowledge without waiting.
    Membership(Function),
    Absent(Reason),
}

type Function = for<'a> fn(Call<'a>, Reader) -> BoxFuture<'a, Result<EncodedResponse, DecodeError>>;

/// A request of an authenticated client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) server: &'a Arc<KafkaServer>,
    pub(crate) caller: &'a Caller,
    pub(crate) client: Client<'a>,
    pub(crate) lanes: &'a ConnectionLanes,
    pub(crate) last_referral: &'a LastReferral,
    pub(crate) fetch_session: &'a FetchSession,
    pub(crate) transaction_numbers: &'a TransactionNumbers,
    pub(crate) awaited_offsets: &'a AwaitedOffsets,
    pub(crate) deferred_close: &'a DeferredClose,
    pub(crate) share_session: &'a ShareSession,
    pub(crate) hung_up: &'a CancellationToken,
    pub(crate) reservation: &'a Reservation,
    pub(crate) envelope: Envelope,
}

/// A route that decodes the request, and encodes the value of an expression as its response. A function alone is called
/// with the server, the caller and the request.
macro_rules! call {
    ($kind:ident, |$call:ident, $request:ident| $response:expr) => {
        Route::Call(Handler::$kind(|$call, body| {
            Box::pin(async move {
                let $request = Message::decode(body)?;
                Ok($call.envelope.reply(&$response))
            })
        }))
    };
    (|$call:ident, $request:ident| $response:expr) => {
        call!(Plain, |$call, $request| $response)
    };
    ($handler:path) => {
        call!(|c, request| $handler(c.server, c.caller, request).await)
    };
}

#[expect(clippy::too_many_lines, reason = "an exhaustive match with one arm per request")]
pub(crate) fn route(api: ApiKey) -> Route {
    let absent = |reason| Route::Call(Handler::Absent(reason));
    match api {
        ApiKey::ApiVersions => Route::ApiVersions,
        ApiKey::SaslHandshake => Route::SaslHandshake,
        ApiKey::SaslAuthenticate => Route::SaslAuthenticate,

        // Records
        ApiKey::Produce => Route::Produce,
        ApiKey::Fetch => Route::Call(Handler::Plain(|c, body| Box::pin(c.fetch(body)))),
        ApiKey::ListOffsets => {
            call!(|c, request| list_offsets::list(c.server, c.caller, c.envelope.version, request).await)
        }
        ApiKey::OffsetForLeaderEpoch => call!(leader_epoch::end_offsets),
        ApiKey::InitProducerId => call!(|c, request| c.open_producer(&request).await),

        // Transactions
        ApiKey::AddPartitionsToTxn => call!(|c, request| c.of_producer().add_partitions(request).await),
        ApiKey::AddOffsetsToTxn => call!(|c, request| c.of_producer().add_group(&request).await),
        ApiKey::TxnOffsetCommit => call!(|c, request| c.of_producer().stage_offsets(request).await),
        ApiKey::EndTxn => call!(|c, request| c.of_producer().end(&request).await),
        ApiKey::DescribeTransactions => call!(transaction::admin::describe),
        ApiKey::ListTransactions => call!(transaction::admin::list),

        // Members of groups
        ApiKey::FindCoordinator => call!(|c, request| c.find_coordinator(request).await),
        ApiKey::JoinGroup => call!(Membership, |c, request| {
            membership::join(c.server, c.caller, c.client, c.envelope.version, request, c.hung_up).await
        }),
        ApiKey::SyncGroup => call!(Membership, |c, request| {
            membership::sync(c.server, c.caller, c.envelope.version, request, c.hung_up).await
        }),
        ApiKey::Heartbeat => call!(Membership, |c, request| {
            let response = membership::heartbeat(c.server, c.caller, c.client, request).await;
            c.server.hand_over.redirect_member(response)
        }),
        ApiKey::LeaveGroup => call!(Membership, |c, request| {
            membership::leave(c.server, c.caller, c.client, c.envelope.version, request).await
        }),
        ApiKey::ConsumerGroupHeartbeat => call!(Membership, |c, request| {
            let ConsumerGroupHeartbeatRequest { member_epoch, .. } = request;
            match c.server.hand_over.redirect_consumer(member_epoch) {
                Some(response) => response,
                None => consumer::heartbeat(c.server, c.caller, c.client, c.envelope.version, request).await,
            }
        }),
        ApiKey::OffsetCommit => {
            call!(
                |c, request| offsets::commit(c.server, c.caller, c.client, c.envelope.version, request).await
            )
        }
        ApiKey::OffsetFetch => {
            call!(|c, request| offsets::fetch(c.server, c.caller, c.envelope.version, request).await)
        }

        // Share groups
        ApiKey::ShareGroupHeartbeat => call!(Membership, |c, request| {
            let ShareGroupHeartbeatRequest { member_epoch, .. } = request;
            match c.server.hand_over.redirect_consumer(member_epoch) {
                Some(response) => response,
                None => share::heartbeat::heartbeat(c.server, c.caller, c.client, request).await,
            }
        }),
        ApiKey::ShareFetch => Route::Call(Handler::Membership(|c, body| Box::pin(c.share_fetch(body)))),
        ApiKey::ShareAcknowledge => call!(Membership, |c, request| {
            share::acknowledge::acknowledge(c.server, c.caller, c.share_session, request).await
        }),
        ApiKey::ShareGroupDescribe => call!(share::describe::describe),
        ApiKey::DescribeShareGroupOffsets => call!(share::offsets::describe),
        ApiKey::AlterShareGroupOffsets => call!(share::offsets::alter),
        ApiKey::DeleteShareGroupOffsets => call!(share::offsets::delete),

        // Administration of groups
        ApiKey::DescribeGroups => {
            call!(|c, request| admin::describe(c.server, c.caller, c.envelope.version, request).await)
        }
        ApiKey::ConsumerGroupDescribe => call!(consumer_describe::describe),
        ApiKey::ListGroups => call!(|c, request| admin::list(c.server, c.caller, &request).await),
        ApiKey::DeleteGroups => call!(admin::delete),
        ApiKey::OffsetDelete => {
            call!(|c, request| offsets::delete(c.server, c.caller, c.client, request).await)
        }

        // Topics
        ApiKey::Metadata => call!(|c, request| {
            let lanes = c.lanes.offered(c.server, c.client.id);
            metadata::describe(c.server, c.caller, c.client.id, lanes, c.envelope.version, request).await
        }),
        ApiKey::DescribeTopicPartitions => {
            call!(|c, request| metadata::pages::describe(c.server, c.caller, c.client.id, request).await)
        }
        ApiKey::CreateTopics => call!(topics::create),
        ApiKey::DeleteTopics => call!(topics::delete::delete),
        ApiKey::CreatePartitions => call!(partitions::create),
        ApiKey::DeleteRecords => call!(partitions::delete_records),
        ApiKey::ElectLeaders => call!(partition_state::elect_leaders),
        ApiKey::DescribeProducers => call!(partition_state::describe_producers),

        // Configurations
        ApiKey::DescribeConfigs => call!(configs::describe),
        ApiKey::AlterConfigs => call!(configs::alter::replace),
        ApiKey::IncrementalAlterConfigs => {
            call!(|c, request| configs::alter::change(c.server, c.caller, request, OtherEntries::Kept).await)
        }
        ApiKey::ListConfigResources => {
            call!(|c, request| configs::list::list(c.server, c.caller, &request).await)
        }

        // The cluster
        ApiKey::DescribeCluster => {
            call!(|c, request| describe_cluster::brokers(c.server, c.caller, c.client.id, request).await)
        }
        ApiKey::DescribeLogDirs => call!(describe_cluster::log_dirs),
        ApiKey::DescribeQuorum => call!(quorum::describe),
        ApiKey::DescribeAcls => call!(|c, request| acls::describe(c.server, c.caller, &request).await),
        ApiKey::CreateAcls => call!(acls::create),
        ApiKey::DeleteAcls => call!(acls::delete),
        ApiKey::DescribeUserScramCredentials => call!(acls::users::describe),
        ApiKey::AlterUserScramCredentials => call!(acls::users::alter),
        ApiKey::DescribeClientQuotas => call!(|c, request| {
            let DescribeClientQuotasRequest { filter_error } = request;
            describe_cluster::empty_list(c.server, c.caller, c.envelope.api, filter_error)
        }),
        ApiKey::ListPartitionReassignments => Route::Call(Handler::Plain(|c, _| {
            let response = describe_cluster::empty_list(c.server, c.caller, c.envelope.api, None);
            Box::pin(std::future::ready(Ok(c.envelope.reply(&response))))
        })),

        // Features that Carnax does not have, or offers in another way
        ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => absent(Reason::Error(KafkaError::DelegationTokenAuthDisabled)),
        ApiKey::AlterClientQuotas => absent(Reason::Policy(
            "for quotas, use `carnax token`, `carnax user` or the entries quota.* of a topic",
        )),
        ApiKey::AlterReplicaLogDirs => absent(Reason::Policy("")),
        ApiKey::AlterPartitionReassignments => {
            absent(Reason::Policy("every frontend serves every partition"))
        }
        ApiKey::UpdateFeatures => absent(Reason::Policy("use `carnax cluster upgrade`")),
        ApiKey::UnregisterBroker => {
            absent(Reason::Policy("a frontend leaves the list of brokers when it stops"))
        }
        ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => {
            absent(Reason::Policy("the voters are the metadata nodes: use `carnax cluster`"))
        }
    }
}

impl<'a> Call<'a> {
    /// Handles the request; `None` if its client has given it up.
    ///
    /// # Errors
    /// The request cannot be decoded.
    pub(crate) async fn respond(
        self,
        handler: Handler,
        body: Reader,
    ) -> Result<Option<EncodedResponse>, DecodeError> {
        let applies_abandoned =
            self.server.services.settings.deliberate_bugs.makes(DeliberateBug::ApplyAbandonedCommit);
        match handler {
            // It could undo what the client has done since, or keep its memory for a response that is never read.
            Handler::Plain(handle) if !applies_abandoned => {
                self.client.incoming.unless_closed(handle(self, body)).await.transpose()
            }
            Handler::Plain(handle) | Handler::Membership(handle) => handle(self, body).await.map(Some),
            Handler::Absent(reason) => {
                Ok(Some(self.envelope.reply(&absent::refuse(self.caller, self.envelope.api, reason, body)?)))
            }
        }
    }

    async fn open_producer(self, request: &InitProducerIdRequest) -> InitProducerIdResponse {
        self.lanes.note_idempotence();
        match &request.transactional_id {
            Some(id) => self.of_producer().open(id, request).await,
            None => producer_id::open(self.server, self.caller, request).await,
        }
    }

    async fn find_coordinator(self, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
        let Self { server, caller, client, last_referral, envelope, .. } = self;
        let stays = coordinator::stays_on_connection(&request, envelope.version, self.lanes.software);
        if stays {
            self.deferred_close.enable();
        }
        let mut response = coordinator::find(server, caller, client.id, last_referral, request).await;
        for found in response.coordinators.iter_mut().filter(|found| stays && found.error == KafkaError::None)
        {
            coordinator::keep_on_connection(server, self.transaction_numbers, found).await;
        }
        response
    }

    fn of_producer(self) -> ProducerRequest<'a> {
        let Self { server, caller, transaction_numbers: numbers, awaited_offsets, envelope, .. } = self;
        let software = self.lanes.software;
        let Envelope { api, version, .. } = envelope;
        ProducerRequest { server, caller, numbers, awaited_offsets, software, api, version }
    }

    async fn fetch(self, body: Reader) -> Result<EncodedResponse, DecodeError> {
        let Self { server, caller, envelope, fetch_session: session, .. } = self;
        let request = Message::decode(body)?;
        let interrupt = self.end_of_long_poll();
        let (response, memory) = match fetch::messages::format(envelope.version) {
            None => fetch::fetch(server, caller, session, envelope.version, request, interrupt).await,
            Some(format) => {
                let version = envelope.version;
                Box::pin(fetch::messages::fetch(server, caller, session, version, format, request, interrupt))
                    .await
            }
        };
        Ok(envelope.reply(&response).with_records(memory))
    }

    async fn share_fetch(self, body: Reader) -> Result<EncodedResponse, DecodeError> {
        let Self { server, caller, client, share_session, envelope, .. } = self;
        let request = Message::decode(body)?;
        let connection = (share_session, client.incoming);
        let (response, memory) =
            share::fetch::fetch(server, caller, connection, &request, self.end_of_long_poll()).await;
        Ok(envelope.reply(&response).with_records(memory))
    }

    async fn end_of_long_poll(self) {
        self.hung_up.run_until_cancelled(self.reservation.is_wanted()).await;
    }
}
