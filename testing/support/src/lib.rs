//! What the tests of several crates share. `testing/README.md` describes how to write a test with paused time.

mod clock;
mod machine;
mod ports;
mod results;
mod wait;

pub use clock::TestClock;
pub use machine::{Machine, Paused, is_simulated, simulate};
pub use ports::{free_address, free_port};
pub use results::{WRONG_RECORDS, block_for_records, wait_for_ok, wait_for_records};
pub use wait::{DEADLINE, Deadline, DeadlineExceeded, block_until, finish, wait_until};
