"""Runs LocalStack's Lambda functions as local processes: a program `bootstrap`, or a handler in Python or Node.js.

By default, LocalStack starts a container for each function. `LAMBDA_RUNTIME_EXECUTOR=process` selects this executor
instead, so that no container engine is needed. Each function process gets its own server of the Lambda runtime API
(2018-06-01) on a loopback port.
"""

import json
import os
import queue
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from plux import Plugin

START_SECONDS = 20
STOP_SECONDS = 3


class ProcessExecutorPlugin(Plugin):
    """The plugin that LocalStack loads through the entry point of this distribution."""

    namespace = "localstack.lambda.runtime_executor"
    name = "process"

    def load(self, *args, **kwargs):
        return executor_class()


class RuntimeApi(BaseHTTPRequestHandler):
    """The runtime API for a function process."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *args):
        pass

    def do_GET(self):
        if not self.path.endswith("/runtime/invocation/next"):
            return self.respond(404)
        environment = self.server.environment
        environment.ready.set()
        invocation = environment.invocations.get()
        if invocation is None:
            self.close_connection = True
            return self.respond(410)
        deadline = int((time.time() + environment.timeout) * 1000)
        return self.respond(
            200,
            invocation["payload"].encode(),
            {
                "Content-Type": "application/json",
                "Lambda-Runtime-Aws-Request-Id": invocation["invoke-id"],
                "Lambda-Runtime-Deadline-Ms": str(deadline),
                "Lambda-Runtime-Invoked-Function-Arn": invocation["invoked-function-arn"],
                "Lambda-Runtime-Trace-Id": invocation["trace-id"],
            },
        )

    def do_POST(self):
        body = self.read_body()
        environment = self.server.environment
        *_, invocation, kind = self.path.split("/")
        if self.path.endswith("/runtime/init/error"):
            environment.init_error = body
            environment.ready.set()
        elif kind in ("response", "error"):
            environment.complete(invocation, body, is_error=kind == "error")
        return self.respond(202, b'{"status":"OK"}')

    def respond(self, status, body=b"", headers=None):
        self.send_response(status)
        for name, value in (headers or {}).items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def read_body(self):
        if "chunked" not in (self.headers.get("Transfer-Encoding") or "").lower():
            return self.rfile.read(int(self.headers.get("Content-Length") or 0))
        chunks = []
        while size := int(self.rfile.readline().split(b";")[0], 16):
            chunks.append(self.rfile.read(size))
            self.rfile.readline()
        while self.rfile.readline().strip():
            pass
        return b"".join(chunks)


class Environment:
    """A function process with its runtime API."""

    def __init__(self, command, folder, variables, timeout, log_path):
        self.timeout = timeout
        self.log_path = log_path
        self.ready = threading.Event()
        self.init_error = None
        self.invocations = queue.Queue()
        self.responses = {}
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), RuntimeApi)
        self.server.daemon_threads = True
        self.server.environment = self
        variables = {name: str(value) for name, value in variables.items()} | {
            "AWS_LAMBDA_RUNTIME_API": f"127.0.0.1:{self.server.server_port}",
            "LAMBDA_TASK_ROOT": folder,
            "PATH": "/usr/local/bin:/usr/bin:/bin",
            "HOME": tempfile.gettempdir(),
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        with open(log_path, "wb") as log:
            self.process = subprocess.Popen(
                command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        # Started last: LocalStack repeats a failed start many times, and each would leave a thread behind.
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def wait_until_ready(self):
        end = time.time() + START_SECONDS
        while not self.ready.wait(0.05):
            if self.process.poll() is not None:
                raise RuntimeError(f"bootstrap exited with {self.process.returncode}: {self.logs()[-2000:]}")
            if time.time() > end:
                raise RuntimeError(f"bootstrap requested no invocation within {START_SECONDS} s: {self.logs()[-2000:]}")

    def invoke(self, invocation):
        """Returns the response of the process, and whether it is an error."""
        if self.init_error:
            self.process.kill()
            self.process.wait()
            return self.init_error, True
        name = invocation["invoke-id"]
        response = self.responses[name] = queue.Queue()
        self.invocations.put(invocation)
        end = time.time() + self.timeout
        try:
            while True:
                try:
                    return response.get(timeout=0.05)
                except queue.Empty:
                    pass
                if self.process.poll() is not None:
                    return failure("Runtime.ExitError", f"the process exited with {self.process.returncode}")
                if time.time() > end:
                    self.process.kill()
                    self.process.wait()
                    return failure("Sandbox.Timedout", f"the invocation took longer than {self.timeout} s")
        finally:
            del self.responses[name]

    def complete(self, invocation, body, is_error):
        response = self.responses.get(invocation)
        if response is not None:
            response.put((body, is_error))

    def logs(self):
        with open(self.log_path, errors="replace") as log:
            return log.read()

    def end(self):
        self.invocations.put(None)
        self.process.terminate()
        try:
            self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.process.kill()
        self.server.shutdown()
        self.server.server_close()


def failure(kind, message):
    return json.dumps({"errorType": kind, "errorMessage": message}).encode(), True


def command_of(settings, folder):
    """Python is that of LocalStack, and Node.js that of the path, whatever version the runtime names."""
    if settings.runtime.startswith("python"):
        return [sys.executable, "-m", "awslambdaric", settings.handler]
    if settings.runtime.startswith("nodejs"):
        return [shutil.which("node") or "node", os.path.join(os.path.dirname(__file__), "node_runtime.mjs")]
    return [os.path.join(folder, "bootstrap")]


def executor_class():
    """Returns the executor class. LocalStack's modules are imported here because they are available only at run time."""
    from localstack import config
    from localstack.services.lambda_.invocation.lambda_models import InvocationResult
    from localstack.services.lambda_.invocation.runtime_executor import RuntimeExecutor

    class ProcessExecutor(RuntimeExecutor):
        environment = None

        def start(self, env_vars):
            self.variables = env_vars
            settings = self.function_version.config
            folder = str(settings.code.get_unzipped_code_location())
            name = f"function-{self.function_version.id.function_name}-{self.id}.log"
            log_path = os.path.join(tempfile.gettempdir(), name)
            self.environment = Environment(command_of(settings, folder), folder, env_vars, int(settings.timeout), log_path)
            self.environment.wait_until_ready()

        def stop(self):
            if self.environment is not None:
                self.environment.end()

        def invoke(self, payload):
            # As on Lambda, a timeout or a crash ends only the process.
            if self.environment.process.poll() is not None:
                self.stop()
                self.start(self.variables)
            before = os.path.getsize(self.environment.log_path)
            body, is_error = self.environment.invoke(payload)
            with open(self.environment.log_path, "rb") as log:
                log.seek(before)
                logs = log.read().decode(errors="replace")
            return InvocationResult(payload["invoke-id"], body, is_error=is_error, logs=logs)

        def get_logs(self):
            return self.environment.logs() if self.environment else ""

        def get_address(self):
            return "127.0.0.1"

        def get_endpoint_from_executor(self):
            return "127.0.0.1"

        def get_runtime_endpoint(self):
            return f"http://127.0.0.1:{config.GATEWAY_LISTEN[0].port}/_localstack_lambda/{self.id}"

        @classmethod
        def prepare_version(cls, function_version):
            if function_version.config.code:
                function_version.config.code.prepare_for_execution()

        @classmethod
        def cleanup_version(cls, function_version):
            pass

        @classmethod
        def validate_environment(cls):
            return True

    return ProcessExecutor
