//! Fields that a cluster of a lower feature level works without.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use carnax_rpc as rpc;
use carnax_rpc::mirror::{MirrorChange, TopicChange};

use super::Command;
use crate::feature_level::FeatureLevel;

impl Command {
    /// Removes optional fields that an entry of this level may not contain. Frontends always send them, since they do
    /// not know the level of the cluster.
    pub fn drop_newer_hints(&mut self, level: FeatureLevel) {
        if level < FeatureLevel::LIMIT_SHARES {
            self.drop_tokens();
        }
        if let Self::PutWakeup(request) = self
            && level < FeatureLevel::SETTER_RIGHTS
        {
            request.token = None;
        }
        if let Self::ChangeMirror(rpc::ChangeMirror { change: MirrorChange::Topics(_, changes) }) = self
            && level < FeatureLevel::MIRROR_POSITIONS
        {
            for (_, change) in changes {
                if let TopicChange::Add { starts, .. } = change {
                    starts.clear();
                }
            }
        }
        if let Self::MarkTable(request) = self
            && level < FeatureLevel::DAMAGED_SWEEPS
        {
            request.is_damaged = false;
        }
        if let Self::ReportErasure(rpc::ReportErasure { findings: Some(findings), .. }) = self
            && level < FeatureLevel::ERASURE_OF_LETTERS
        {
            findings.offsets.clear();
        }
        if let Self::CreateToken(request) = self
            && level < FeatureLevel::SCRAM_KEYS
        {
            request.keys = None;
        }
        let (Self::CommitSegments(request)
        | Self::CommitExtendedSegments(rpc::CommitExtendedSegments { commit: request, .. })) = self
        else {
            return;
        };
        if level < FeatureLevel::BATCH_LINKS {
            let units = request.segments.iter_mut().flat_map(|segment| &mut segment.units);
            units.for_each(|unit| unit.link = None);
        }
        if level < FeatureLevel::KEY_PLACEMENT {
            let units = request.segments.iter_mut().flat_map(|segment| &mut segment.units);
            units.for_each(|unit| unit.key_moduli.clear());
        }
        if level >= FeatureLevel::ARRIVALS {
            return;
        }
        let units = request.segments.iter_mut().flat_map(|segment| &mut segment.units);
        for stamp in units.filter_map(|unit| unit.idempotency.as_mut()) {
            stamp.arrived = None;
        }
    }

    fn drop_tokens(&mut self) {
        match self {
            Self::CommitOffsets(rpc::CommitOffsets { token, .. })
            | Self::PutQueue(rpc::PutQueue { token, .. })
            | Self::ResetQueue(rpc::ResetQueue { token, .. })
            | Self::JoinQueue(rpc::JoinQueue { token, .. })
            | Self::JoinGroup(rpc::JoinGroup { token, .. })
            | Self::JoinClassicGroup(rpc::JoinClassicGroup { token, .. })
            | Self::RaiseProducerEpoch(rpc::RaiseProducerEpoch { token, .. })
            | Self::OpenTransactionalProducer(rpc::OpenTransactionalProducer { token, .. })
            | Self::RegisterSchema(rpc::RegisterSchema { token, .. })
            | Self::ConfigureSubject(rpc::ConfigureSubject { token, .. })
            | Self::CreateTopic { request: rpc::CreateTopic { token, .. }, .. } => *token = None,
            Self::CommitSegments(commit)
            | Self::CommitExtendedSegments(rpc::CommitExtendedSegments { commit, .. }) => {
                commit
                    .segments
                    .iter_mut()
                    .flat_map(|segment| &mut segment.units)
                    .for_each(|unit| unit.token = None);
            }
            _ => {}
        }
    }
}
