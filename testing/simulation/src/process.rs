//! Servers that can be paused, as by `SIGSTOP` or a stalled virtual machine.
//!
//! turmoil runs the tasks of every host in every step. So such a server has a runtime of its own, and its host only acts
//! as its kernel:
//!
//! ```text
//!  process (own runtime) ──system calls, pipes──▶ kernel (host of turmoil) ──TCP──▶ other hosts
//! ```
//!
//! During a pause, no task of the process runs, while the kernel accepts connections and buffers their bytes. Afterwards,
//! the clocks of the process jump, and its overdue timers fire. A message needs one more step than between plain hosts.

mod kernel;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, LocalSet};
use tokio::time::Instant;
use turmoil::Sim;

pub(crate) use self::kernel::Kernel;
use self::kernel::SystemCalls;
use crate::random::SplitMix;

thread_local! {
    /// The environment of the process whose tasks are running.
    static CURRENT: RefCell<Option<Environment>> = const { RefCell::new(None) };
}

/// The kernel of the calling task, if it belongs to a [`Process`].
pub(crate) fn kernel() -> Option<Kernel> {
    CURRENT.with_borrow(|current| current.as_ref().map(|environment| environment.kernel.clone()))
}

/// The simulated time of the calling task, if it belongs to a [`Process`].
pub(crate) fn now() -> Option<Duration> {
    CURRENT.with_borrow(|current| current.as_ref().map(|it| it.started + it.started_at.elapsed()))
}

/// Starts a server.
pub(crate) type Program = Box<dyn Fn() -> LocalBoxFuture<'static, turmoil::Result>>;

pub(crate) struct Process {
    name: &'static str,
    program: Program,
    random: SplitMix,
    /// Passes the system calls of a new process to the next start of its host.
    calls: Rc<Cell<Option<SystemCalls>>>,
    running: Option<Running>,
}

struct Running {
    runtime: Runtime,
    tasks: LocalSet,
    main: JoinHandle<turmoil::Result>,
    environment: Environment,
    is_paused: bool,
}

#[derive(Clone)]
struct Environment {
    kernel: Kernel,
    /// The start in simulated time, and by the clock of the runtime.
    started: Duration,
    started_at: Instant,
}

impl Process {
    /// Starts a process and adds its host.
    pub(crate) fn add(sim: &mut Sim<'_>, name: &'static str, seed: u64, program: Program) -> Self {
        let mut process = Self { name, program, random: SplitMix(seed), calls: Rc::default(), running: None };
        process.start(sim.elapsed());
        let calls = Rc::clone(&process.calls);
        sim.host(name, move || calls.take().expect("the process starts before its host").serve());
        process
    }

    /// Replaces the process by a new one. Its host must be restarted next.
    pub(crate) fn start(&mut self, now: Duration) {
        self.kill();
        let mut builder = Builder::new_current_thread();
        let seed = self.random.next().to_le_bytes();
        #[cfg(tokio_unstable)]
        builder
            .rng_seed(tokio::runtime::RngSeed::from_bytes(&seed))
            .unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime);
        let runtime = builder.enable_time().start_paused(true).build().expect("it needs no resources");
        // Timers have whole milliseconds. After the first one, the clock has no fraction from the real one.
        let started_at = runtime.block_on(async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            Instant::now()
        });
        let (kernel, calls) = Kernel::new();
        self.calls.set(Some(calls));
        let tasks = LocalSet::new();
        let main = tasks.spawn_local((self.program)());
        let environment = Environment { kernel, started: now, started_at };
        self.running = Some(Running { runtime, tasks, main, environment, is_paused: false });
    }

    pub(crate) fn kill(&mut self) {
        self.running = None;
    }

    /// Pauses or resumes the process. Returns whether this has changed anything.
    pub(crate) fn set_paused(&mut self, is_paused: bool) -> bool {
        let Some(running) = &mut self.running else { return false };
        std::mem::replace(&mut running.is_paused, is_paused) != is_paused
    }

    /// Runs the tasks for one step of simulated time, unless the process is paused.
    pub(crate) fn step(&mut self, from: Duration, tick: Duration) -> turmoil::Result {
        let Some(running) = self.running.as_mut().filter(|running| !running.is_paused) else { return Ok(()) };
        let Running { runtime, tasks, main, environment, .. } = running;
        let _span = tracing::info_span!("node", name = self.name).entered();
        let start = environment.started_at + (from - environment.started);
        CURRENT.set(Some(environment.clone()));
        runtime.block_on(async {
            let missed = start.duration_since(Instant::now());
            if !missed.is_zero() {
                tokio::time::advance(missed).await;
            }
            tasks.run_until(tokio::time::sleep_until(start + tick)).await;
        });
        CURRENT.set(None);
        if main.is_finished() {
            runtime.block_on(main)??;
            self.kill();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use carnax_platform::network::Network;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::world::{self, SimulatedNetwork};

    /// Responds to a byte with the second in which it reads it.
    async fn tell_time() -> turmoil::Result {
        let mut listener = SimulatedNetwork.listen("server:1").await?;
        loop {
            let (mut connection, _) = listener.accept().await?;
            connection.read_u8().await?;
            connection.write_u64(world::now().as_secs()).await?;
        }
    }

    #[test]
    fn a_paused_process_accepts_connections_and_responds_after_its_clock_has_jumped() {
        let tick = Duration::from_millis(10);
        let mut sim = turmoil::Builder::new().tick_duration(tick).max_message_latency(tick).build();
        let mut process = Process::add(&mut sim, "server", 1, Box::new(|| Box::pin(tell_time())));
        sim.client("client", async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            let mut connection = SimulatedNetwork.connect("server:1").await?;
            connection.write_u8(0).await?;
            assert_eq!(world::now().as_secs(), 2);
            assert_eq!(connection.read_u64().await?, 5);
            assert_eq!(world::now().as_secs(), 5);
            Ok(())
        });
        loop {
            let now = sim.elapsed();
            process.set_paused((1..5).contains(&now.as_secs()));
            if sim.step().unwrap() {
                break;
            }
            process.step(now, tick).unwrap();
        }
    }
}
