//! The settings for mirrors.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;

/// Where the sources of mirrors are described. Without any, the frontend runs no mirror.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Mirrors")]
pub struct MirrorSettings {
    /// Folder that describes the source of each mirror in a file NAME.properties. If it is set, the role `maintain` runs mirrors.
    #[arg(long, env = "CARNAX_MIRROR_SOURCES", value_name = "FOLDER")]
    pub mirror_sources: Option<PathBuf>,
    /// The names with the text of such files, for simulations.
    #[arg(skip)]
    pub fixed: BTreeMap<String, String>,
}
