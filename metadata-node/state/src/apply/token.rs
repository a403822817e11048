//! Changes of access tokens, and reports of usage.

use carnax_rpc::{AlterToken, CreateToken, ReportUsage, RevokeToken, RevokedToken, TokenTouched, TouchToken};

use crate::command::{self, Apply, Outcome, Reply};
use crate::log::segment::Moment;
use crate::state::State;

impl Apply for CreateToken {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.tokens.create(self, self.keys.as_ref(), at.time).map(Reply::TokenCreated)
    }
}

impl Apply for command::ConfigureToken<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let former = state.tokens.configured.last().map(|(id, _)| id.clone());
        state.tokens.configure(self.token, at.time)?;
        if let Some(id) = former.filter(|id| !state.tokens.contains(id)) {
            state.usage.token_revoked(&id);
        }
        Ok(Reply::TokenConfigured)
    }
}

impl Apply for AlterToken {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.tokens.alter(self, at.time).map(Reply::TokenAltered)
    }
}

impl Apply for RevokeToken {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.tokens.revoke(&self.id, at.time)?;
        state.usage.token_revoked(&self.id);
        Ok(Reply::TokenRevoked(RevokedToken { id: self.id.clone() }))
    }
}

impl Apply for TouchToken {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        Ok(Reply::TokenTouched(TokenTouched { last_used: state.tokens.touch(&self.id, at.time)? }))
    }
}

impl Apply for ReportUsage {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        state.usage.report(self, at.time, &state.topics, &state.tokens).map(Reply::UsageReported)
    }
}
