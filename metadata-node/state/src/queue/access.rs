//! Who may connect a topic to a dead-letter topic. Frontends check the topics that a request names, but several callers
//! can change one queue, so only the state machine sees the result.

use carnax_core::name::TokenId;
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{PutQueue, QueueConfig};

use super::Queue;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::segment::Moment;
use crate::log::topic::Topics;
use crate::token::Tokens;

/// The context of a command that changes the definition of a queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Edit<'a> {
    pub(crate) topics: &'a Topics,
    pub(crate) tokens: &'a Tokens,
    pub(crate) at: Moment,
    /// `None` if the caller is anonymous, or uses a frontend before version 0.4.
    pub(crate) token: Option<&'a TokenId>,
}

impl Edit<'_> {
    /// Notes who sets the dead-letter topic of a changed queue, and checks the topics that are newly connected to it.
    pub(super) fn authorize_put(
        &self,
        request: &PutQueue,
        former: Option<&Queue>,
        queue: &mut Queue,
    ) -> Result<(), Problem> {
        let sets_destination = request.config.contains_key(QueueConfig::DEAD_LETTER_TOPIC);
        if sets_destination {
            queue.dead_letter_token =
                self.token.filter(|_| queue.config.dead_letter_topic.is_some()).cloned();
        }
        for topic in queue.topics.keys() {
            let is_checked = if sets_destination {
                request.topics.as_ref().is_some_and(|named| named.contains(topic))
            } else {
                former.is_some_and(|former| former.topics.contains_key(topic))
            };
            if !is_checked {
                self.check_dead_letters(queue, topic)?;
            }
        }
        Ok(())
    }

    /// Checks a topic that was not named together with the dead-letter topic.
    pub(super) fn check_dead_letters(&self, queue: &Queue, source: &TopicName) -> Result<(), Problem> {
        let Some(destination) = &queue.config.dead_letter_topic else { return Ok(()) };
        let is_open = self.tokens.len() == 0 && self.tokens.logins.by_principal().is_empty();
        if is_open || deliberate_bugs::makes(DeliberateBug::LeakDeadLetters) {
            return Ok(());
        }
        if !queue.dead_letter_token.as_ref().is_some_and(|token| self.allows(token, Operation::Read, source))
        {
            return Err(forbidden(source, "read permission of the token that sets dead.letter.topic"));
        }
        if self.token.is_some_and(|token| !self.allows(token, Operation::Write, destination)) {
            return Err(forbidden(destination, "write permission on the dead-letter topic to add a topic"));
        }
        Ok(())
    }

    fn allows(&self, token: &TokenId, operation: Operation, topic: &TopicName) -> bool {
        self.tokens
            .permissions(token, self.at.time)
            .decide(operation, Resource::Topic(topic.as_str()))
            .is_allowed()
    }
}

fn forbidden(topic: &TopicName, expected: &str) -> Problem {
    Problem::because(Reason::DeadLetterPermission).with(|facts| {
        facts.topic = Some(topic.to_string());
        facts.expected = Some(expected.to_owned());
    })
}
