//! A real server, and a proxy in front of it.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use carnax::Client;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy;
use hyper_util::rt::TokioExecutor;

use crate::server::{Received, Reply};

static STARTED: AtomicU32 = AtomicU32::new(0);

/// `carnax dev` with a folder of its own. It stops when it is dropped, and keeps the folder if the test has failed.
pub(crate) struct Dev {
    pub(crate) url: String,
    process: Child,
    folder: PathBuf,
}

impl Dev {
    pub(crate) fn start() -> Self {
        let name = format!("carnax-sdk-{}-{}", std::process::id(), STARTED.fetch_add(1, Ordering::Relaxed));
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        let process = Command::new(programs().join("carnax"))
            .args(["dev", "--listen", "127.0.0.1:0", "--kafka-listen", "127.0.0.1:0", "--dir"])
            .arg(folder.join("data"))
            .env_clear()
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(File::create(folder.join("log")).unwrap())
            .spawn()
            .expect("the program carnax is built, or in CARNAX_BIN_DIR");
        let mut dev = Self { url: String::new(), process, folder };
        let mut line = String::new();
        BufReader::new(dev.process.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        dev.url = line.trim().strip_prefix("export CARNAX_ENDPOINT=").expect("an endpoint").to_owned();
        dev
    }

    pub(crate) fn client(&self) -> Client {
        Client::builder().endpoints([&self.url]).build().unwrap()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("the log of the server is in {}", self.folder.display());
        } else {
            let _ = std::fs::remove_dir_all(&self.folder);
        }
    }
}

/// Sends a request that a test server has received to another server.
pub(crate) async fn forward(url: String, received: Received) -> Reply {
    let uri = format!("{url}{}?{}", received.path, received.query);
    let mut request =
        Request::builder().method(received.method).uri(uri).body(Full::new(received.body)).unwrap();
    *request.headers_mut() = received.headers;
    let client = legacy::Client::builder(TokioExecutor::new()).build_http();
    let (head, body) = client.request(request).await.unwrap().into_parts();
    Reply::Response(Response::from_parts(head, Full::new(body.collect().await.unwrap().to_bytes())))
}

/// A relative folder starts at the root of the repository. Cargo puts tests in `build/PACKAGE/HASH/out` below the programs.
fn programs() -> PathBuf {
    match std::env::var_os("CARNAX_BIN_DIR") {
        Some(folder) => Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder),
        None => std::env::current_exe().unwrap().ancestors().nth(5).unwrap().to_owned(),
    }
}
