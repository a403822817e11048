//! The machines of a cluster in one process, in real or simulated time.
//!
//! Only the end of a runtime stops all tasks of a server at once, so each machine has its own. Paused runtimes would each
//! jump to their own next timer. [`simulate`] therefore runs them in turn on one thread, for one step at a time.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::wait::Deadline;

/// Also the longest delay of a message between two machines.
const STEP: Duration = Duration::from_millis(2);
/// A new runtime starts at the real time and cannot go back, so simulated time must always be later.
const HEAD_START: Duration = Duration::from_secs(3_600);
const SIMULATED_TIME_MAX: Duration = Duration::from_mins(20);

thread_local! {
    /// `None` outside of [`simulate`].
    static SIMULATED: RefCell<Option<Vec<Simulated>>> = const { RefCell::new(None) };
}

/// A server with its own runtime. Dropping it is like a kill: it ends all tasks and closes their ports.
#[derive(Debug)]
pub struct Machine<T = ()> {
    /// Until it is joined.
    task: Option<JoinHandle<T>>,
    runtime: Option<Arc<Runtime>>,
    is_paused: Arc<AtomicBool>,
}

/// Resumes a machine when it is dropped.
#[derive(Debug)]
pub struct Paused(Arc<AtomicBool>);

#[derive(Clone)]
struct Simulated {
    runtime: Weak<Runtime>,
    is_paused: Arc<AtomicBool>,
}

/// Runs a test and the machines that it starts in simulated time, which stands still while any of them computes.
///
/// It does not wait for sockets or for threads outside of tokio, such as those of the Raft log on a real disk.
pub fn simulate(test: impl Future<Output = ()>) {
    let runtime = paused_runtime();
    runtime.block_on(tokio::time::advance(HEAD_START));
    SIMULATED.set(Some(Vec::new()));

    let test = Box::pin(test);
    let mut test = Box::pin(async { Deadline::after(SIMULATED_TIME_MAX, "the test ends").run(test).await });
    let mut now = runtime.block_on(async { Instant::now() });
    let result = loop {
        if let Ok(result) = runtime.block_on(async { tokio::time::timeout(STEP, &mut test).await }) {
            break result;
        }
        step_machines(now);
        now += STEP;
    };

    SIMULATED.set(None);
    result.unwrap_or_else(|exceeded| panic!("{exceeded}"));
}

/// Whether the caller runs in [`simulate`].
pub fn is_simulated() -> bool {
    SIMULATED.with_borrow(Option::is_some)
}

impl<T: Send + 'static> Machine<T> {
    /// Starts a server: in simulated time within [`simulate`], and otherwise on a thread of its own.
    pub fn start(server: impl Future<Output = T> + Send + 'static) -> Self {
        let runtime = Arc::new(if is_simulated() { paused_runtime() } else { real_runtime() });
        let is_paused = Arc::default();
        SIMULATED.with_borrow_mut(|machines| {
            if let Some(machines) = machines {
                machines
                    .push(Simulated { runtime: Arc::downgrade(&runtime), is_paused: Arc::clone(&is_paused) });
            }
        });

        Self { task: Some(runtime.spawn(Box::pin(server))), runtime: Some(runtime), is_paused }
    }

    /// Whether the server has returned or panicked.
    pub fn has_ended(&self) -> bool {
        self.task.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits until the server returns, and ends its other tasks.
    ///
    /// # Panics
    /// If the server has panicked.
    pub async fn join(mut self) -> T {
        let task = self.task.take().expect("only this method takes the task");
        task.await.unwrap_or_else(|error| panic!("server failed: {error}"))
    }

    /// Stops the machine like SIGSTOP. Its clock keeps running.
    ///
    /// # Panics
    /// Outside of [`simulate`].
    pub fn pause(&self) -> Paused {
        assert!(is_simulated(), "only a simulated machine can be paused");
        self.is_paused.store(true, Ordering::Relaxed);
        Paused(Arc::clone(&self.is_paused))
    }
}

impl<T> Drop for Machine<T> {
    /// # Panics
    /// If the server has panicked, so that a test does not pass with the remaining ones.
    fn drop(&mut self) {
        // tokio refuses to wait for the end of a runtime on the thread of another one.
        let runtime = self.runtime.take();
        let _ = std::thread::spawn(move || drop(runtime)).join();

        let mut context = Context::from_waker(Waker::noop());
        if let Some(task) = &mut self.task
            && let Poll::Ready(Err(error)) = Pin::new(task).poll(&mut context)
        {
            assert!(error.is_cancelled() || std::thread::panicking(), "server failed: {error}");
        }
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

fn step_machines(now: Instant) {
    for machine in SIMULATED.with_borrow(Option::clone).unwrap_or_default() {
        if let Some(runtime) = machine.runtime.upgrade()
            && !machine.is_paused.load(Ordering::Relaxed)
        {
            runtime.block_on(step(now));
        }
    }
}

async fn step(now: Instant) {
    // A new or resumed machine is behind.
    let missed = now.duration_since(Instant::now());
    if !missed.is_zero() {
        tokio::time::advance(missed).await;
    }

    tokio::time::sleep_until(now + STEP).await;
}

fn paused_runtime() -> Runtime {
    let built = Builder::new_current_thread().enable_time().start_paused(true).build();
    built.expect("a runtime without I/O needs no resources")
}

fn real_runtime() -> Runtime {
    let built = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    built.expect("a test can start a thread")
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A machine that reports its time from a detached task.
    fn start_reporter() -> (Machine, watch::Receiver<Instant>) {
        let (sender, reports) = watch::channel(Instant::now());
        let report = async move {
            while sender.send(Instant::now()).is_ok() {
                sleep(STEP).await;
            }
        };
        (Machine::start(async { drop(tokio::spawn(report)) }), reports)
    }

    #[test]
    #[should_panic(expected = "server failed")]
    fn the_panic_of_a_server_fails_a_test_that_never_joins_it() {
        simulate(async {
            let _machine: Machine = Machine::start(async { panic!("broken invariant") });
            sleep(SECOND).await;
        });
    }

    #[test]
    fn a_machine_has_the_time_of_the_test_also_after_a_pause() {
        simulate(async {
            sleep(SECOND).await;
            let (machine, mut reports) = start_reporter();
            let is_current = |time: Instant| time.elapsed().max(time - Instant::now()) <= 3 * STEP;
            sleep(SECOND).await;
            assert!(is_current(*reports.borrow_and_update()));

            let paused = machine.pause();
            sleep(SECOND).await;
            assert!(!reports.has_changed().unwrap());

            drop(paused);
            reports.changed().await.unwrap();
            assert!(is_current(*reports.borrow()));
        });
    }

    #[test]
    fn a_kill_ends_all_tasks_before_it_returns() {
        let kill = async || {
            let (machine, mut reports) = start_reporter();
            reports.changed().await.unwrap();
            drop(machine);
            assert!(reports.has_changed().is_err());
        };
        simulate(kill());
        real_runtime().block_on(kill());
    }
}
