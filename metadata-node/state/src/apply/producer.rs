//! The writers of the log: sessions of frontends, and producers.

use carnax_rpc::{KafkaProducerOpened, OpenKafkaProducer, OpenSession, RaiseProducerEpoch, SessionOpened};

use crate::command::{self, Apply, Outcome, Reply};
use crate::limit_share::Holding;
use crate::log::segment::Moment;
use crate::state::State;

impl Apply for OpenSession {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let incarnation = state.cluster()?.incarnation;
        let session = state.sessions.open(&self.frontend, at)?;
        state.jobs.note_write(at);
        Ok(Reply::SessionOpened(SessionOpened { session, incarnation, log_time: at.time }))
    }
}

impl Apply for command::ExpireSessions {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.segments.forget_old(at.time, state.settings.typed.commit_deadline);
        let deletion_time = state.deletion_time(at.time);
        state.groups.expire(&state.topics, at.level, deletion_time, state.settings.typed.group_retention);
        state.evict_groups(at);
        Ok(Reply::SessionsExpired { count: state.sessions.expire(at) })
    }
}

impl Apply for RaiseProducerEpoch {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let raised = state.producers.raise(self, &state.settings.typed, at)?;
        state.shares.changed.insert(Holding::Producer(self.producer.clone()));
        Ok(Reply::ProducerEpochRaised(raised))
    }
}

impl Apply for OpenKafkaProducer {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let cluster = state.cluster()?.clone();
        let producer = state.kafka_producers.open(&cluster, &state.settings.typed, at)?;
        Ok(Reply::KafkaProducerOpened(KafkaProducerOpened { producer }))
    }
}
