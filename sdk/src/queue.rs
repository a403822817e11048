//! Queues: workers lease single messages, and acknowledge, release or reject each of them.
//!
//! | file | contents |
//! |---|---|
//! | `requests` | the two requests of a worker: receive and settle |
//! | `options` | the settings of a worker |
//! | `outcome` | what a handler returns, and how its message is then settled |
//! | `settlement` | the body of a settlement |
//! | `worker` | the loop that calls a handler for each message |
//! | `lambda` | a worker for each invocation of a Lambda function |

mod lambda;
mod options;
mod outcome;
mod requests;
mod settlement;
mod worker;

pub use lambda::LambdaHandler;
pub use options::WorkOptions;
pub use outcome::{Outcome, Reject};
pub use requests::{Queue, Receive, Settle};
