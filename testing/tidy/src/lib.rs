//! Checks of the source tree that the compiler does not do: sizes of files, dependencies between
//! crates, cycles of imports, and names in `docs/`. All checks are tests, and each one has a test with a wrong example that it must find.
//!
//! The checks read only files of the repository and build nothing. With `UPDATE_DOCS=1`, they update the generated pages in
//! `docs/`. The pages about the programs are checked by tests of these programs, with the functions of this library.

#[cfg(test)]
mod cycles;
#[cfg(test)]
mod dependencies;
#[cfg(test)]
mod features;
#[cfg(test)]
mod generated;
#[cfg(test)]
mod ignored;
#[cfg(test)]
mod imports;
#[cfg(test)]
mod levels;
#[cfg(test)]
mod limits;
#[cfg(test)]
mod manifest;
#[cfg(test)]
mod metric_names;
mod page;
#[cfg(test)]
mod paths;
#[cfg(test)]
mod printed_links;
mod programs;
#[cfg(test)]
mod purity;
mod quantity;
#[cfg(test)]
mod shared_build;
#[cfg(test)]
mod sizes;
#[cfg(test)]
mod source;
#[cfg(test)]
mod tables;
#[cfg(test)]
mod tree;
#[cfg(test)]
mod words;

pub use page::check_file;
pub use programs::{check_commands, check_server_commands, check_settings};
