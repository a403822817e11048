//! Who may connect a topic to a dead-letter topic. Frontends check the topics that a request names, but several callers
//! can change one queue, so only the state machine sees the result.
//!
//! Dead letters are copied in the name of the principal that has set their topic, so its permissions are checked again
//! before each copy.
//!
//! Design: `docs/dev/design/failed-jobs.md`.

use carnax_core::name::TokenId;
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{PutQueue, QueueConfig};

use super::Queue;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::Topics;
use crate::token::{Account, Tokens};

/// The start of the names of IAM callers, among which frontends can have administrators without an ACL.
const IAM_PREFIX: &str = "User:arn:";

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
        if sets_destination && !self.keeps_setter(former, queue) {
            queue.dead_letter_token =
                self.token.filter(|_| queue.config.dead_letter_topic.is_some()).cloned();
            queue.dead_letter_credential = self.credential_for(queue);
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

    /// Lets a declaration take over stopped dead letters if it names their topic, so that a program can get a new token.
    pub(super) fn resumes_dead_letters(&self, request: &PutQueue, former: &Queue, queue: &mut Queue) -> bool {
        let declared = request.config.get(QueueConfig::DEAD_LETTER_TOPIC).and_then(Option::as_deref);
        let mut resumed = queue.clone();
        let is_resumed = former.dead_letters_stopped(self.tokens).is_some()
            && former.config.dead_letter_topic.as_ref().map(TopicName::as_str) == declared
            && self.authorize_put(request, Some(former), &mut resumed).is_ok();
        if is_resumed {
            *queue = resumed;
        }
        is_resumed
    }

    /// Clients send all settings back when they change one. That must not resume the dead letters for a principal that
    /// may read them, but not their source, even if it is disabled for now.
    fn keeps_setter(&self, former: Option<&Queue>, queue: &Queue) -> bool {
        let (Some(destination), Some(setter)) = (&queue.config.dead_letter_topic, &queue.dead_letter_token)
        else {
            return false;
        };
        let Some(former) =
            former.filter(|former| former.config.dead_letter_topic.as_ref() == Some(destination))
        else {
            return false;
        };
        let account = self.tokens.account(setter);
        let mut sources = former.topics.keys().filter(|topic| queue.topics.contains_key(*topic));
        self.at.level >= FeatureLevel::SETTER_RIGHTS
            && account.is_known
            && may(&account, Operation::Read, destination)
            && sources.any(|source| !may(&account, Operation::Read, source))
    }

    fn credential_for(&self, queue: &Queue) -> Option<bool> {
        let setter =
            queue.dead_letter_token.as_ref().filter(|_| self.at.level >= FeatureLevel::SETTER_RIGHTS)?;
        let account = self.tokens.account(setter);
        let is_listed_admin = account.principal.starts_with(IAM_PREFIX)
            && queue.needs().any(|(operation, topic)| !may(&account, operation, topic));
        (!is_listed_admin).then_some(account.has_credential)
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

impl Queue {
    /// Why its dead messages must not be copied now.
    pub(crate) fn dead_letters_stopped(&self, tokens: &Tokens) -> Option<String> {
        let setter = self.dead_letter_token.as_ref();
        let account =
            tokens.account(setter.filter(|_| !deliberate_bugs::makes(DeliberateBug::LeakDeadLetters))?);
        let name = &account.principal;
        if account.is_disabled {
            return Some(format!("{name} has set the dead-letter topic, and is disabled"));
        }
        if self.dead_letter_credential == Some(true) && !account.has_credential {
            return Some(format!("{name} has set the dead-letter topic, and was revoked or deleted"));
        }
        // Without a recorded credential, the state may never have known what allows it. Then only a deny counts.
        let is_known =
            self.dead_letter_credential.is_some() || (account.is_known && !name.starts_with(IAM_PREFIX));
        let (operation, topic) = self.needs().find(|(operation, topic)| match is_known {
            true => !may(&account, *operation, topic),
            false => account.permissions.denies(*operation, Resource::Topic(topic.as_str())),
        })?;
        Some(format!("{name} has set the dead-letter topic, and may not {operation} topic {topic}"))
    }

    /// The permissions for copying dead messages.
    fn needs(&self) -> impl Iterator<Item = (Operation, &TopicName)> {
        let destination = self.config.dead_letter_topic.iter().map(|topic| (Operation::Write, topic));
        self.topics.keys().map(|topic| (Operation::Read, topic)).chain(destination)
    }
}

fn may(account: &Account, operation: Operation, topic: &TopicName) -> bool {
    account.permissions.decide(operation, Resource::Topic(topic.as_str())).is_allowed()
}

fn forbidden(topic: &TopicName, expected: &str) -> Problem {
    Problem::because(Reason::DeadLetterPermission).with(|facts| {
        facts.topic = Some(topic.to_string());
        facts.expected = Some(expected.to_owned());
    })
}
