//! The protocols of classic members: limits, and the choice of the one that the group uses.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::MemberId;
use carnax_core::problem::Problem;
use carnax_rpc::{ClassicProtocol, JoinClassicGroup};

use super::{ClassicGroup, ClassicMember};
use crate::feature_level::FeatureLevel;

/// The limit of [`CLASSIC_METADATA_BYTES_MAX`](limits::CLASSIC_METADATA_BYTES_MAX) before feature level 12.
const FORMER_METADATA_BYTES_MAX: usize = 256 * 1024;

impl ClassicGroup {
    /// Checks that a member can work with the others: they have the same protocol type and a common protocol.
    pub(super) fn check_protocols(
        &self,
        request: &JoinClassicGroup,
        replaced: Option<&MemberId>,
    ) -> Result<(), Problem> {
        let is_other = |id: &MemberId| *id != request.member && Some(id) != replaced;
        let others = self.members.iter().filter(|(id, _)| is_other(id));
        let others: Vec<&ClassicMember> = others.map(|(_, member)| &**member).collect();
        if others.is_empty() {
            return Ok(());
        }
        if *self.protocol_type != *request.protocol_type {
            let detail = format_args!(
                "the group has protocol type {}, requested {}",
                self.protocol_type, request.protocol_type
            );
            return Err(Problem::new(ErrorCode::Conflict, detail));
        }
        let is_common =
            |protocol: &ClassicProtocol| others.iter().all(|other| other.supports(&protocol.name));
        if request.protocols.iter().any(is_common) {
            return Ok(());
        }
        let detail = "the member supports no protocol that all other members support";
        Err(Problem::new(ErrorCode::Conflict, detail))
    }

    /// The protocol that all members support, with the most first choices, then the lowest name.
    pub(super) fn preferred_protocol(&self) -> Option<Arc<str>> {
        let members: Vec<&ClassicMember> = self.members.values().map(|member| &**member).collect();
        let protocols = members.first()?.protocols.iter();
        let common =
            protocols.filter(|protocol| members.iter().all(|member| member.supports(&protocol.name)));
        let mut votes: BTreeMap<&str, usize> = common.map(|protocol| (protocol.name.as_str(), 0)).collect();
        for member in &members {
            let mut choices = member.protocols.iter();
            if let Some(choice) = choices.find(|protocol| votes.contains_key(protocol.name.as_str())) {
                *votes.entry(&choice.name).or_default() += 1;
            }
        }
        let preferred = votes.into_iter().max_by_key(|(name, votes)| (*votes, Reverse(*name)));
        preferred.map(|(name, _)| name.into())
    }
}

impl ClassicMember {
    pub(crate) fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|known| known.name == protocol)
    }
}

/// The size of protocols in the state.
pub(super) fn bytes(protocols: &[ClassicProtocol]) -> usize {
    protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum()
}

/// Checks the number and the sizes of protocols.
pub(super) fn check_shape(
    level: FeatureLevel,
    protocol_type: &str,
    protocols: &[ClassicProtocol],
) -> Result<(), Problem> {
    let invalid = |detail: String| Err(Problem::new(ErrorCode::InvalidValue, detail));
    let count = protocols.len();
    let max = limits::CLASSIC_PROTOCOLS_MAX;
    if !(1..=max).contains(&count) {
        return invalid(format!("number of protocols out of range: {count}, allowed 1 to {max}"));
    }
    let max = limits::CLASSIC_NAME_BYTES_MAX;
    let names = protocols.iter().map(|protocol| protocol.name.as_str()).chain([protocol_type]);
    if let Some(wrong) = names.map(str::len).find(|length| !(1..=max).contains(length)) {
        return invalid(format!("length of a protocol name out of range: {wrong} bytes, allowed 1 to {max}"));
    }
    let max = if level >= FeatureLevel::KAFKA_GROUP_RULES {
        limits::CLASSIC_METADATA_BYTES_MAX
    } else {
        FORMER_METADATA_BYTES_MAX
    };
    at_most_bytes("metadata of the member", bytes(protocols), max)
}

/// # Errors
/// `too_large`.
pub(super) fn at_most_bytes(what: &str, size: usize, max: usize) -> Result<(), Problem> {
    if size <= max {
        return Ok(());
    }
    let detail = format_args!("{what} too large: {size} bytes, limit {max}");
    Err(Problem::new(ErrorCode::TooLarge, detail).with(|facts| facts.limit = Some(max as u64)))
}
