"""Runs the example of a Lambda function of each SDK, behind a function URL with IAM."""

import http.server
import json
import pathlib
import queue
import sys
import threading
import time

from gateway import credentials
from harness.process import Process
from harness.waiting import wait_for
from invocations import AMPLE_MS
from sdk import EVENT, Sdk
from signing import function_url

SDK = pathlib.Path(__file__).resolve().parents[2] / "sdk"
# They stand for the runtimes of Lambda.
PYTHON = f"""import runpy, sys, types
runpy.run_path(sys.argv[1])["handler"]({{}}, types.SimpleNamespace(get_remaining_time_in_millis=lambda: {AMPLE_MS}))"""
NODE = f"import(process.argv[1]).then(({{ handler }}) => handler({{}}, {{ getRemainingTimeInMillis: () => {AMPLE_MS} }}))"


class Runtime(http.server.HTTPServer):
    """The runtime API of Lambda, for one invocation."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Invocation)
        self.responses: queue.SimpleQueue[object] = queue.SimpleQueue()
        threading.Thread(target=self.serve_invocation, daemon=True).start()

    def serve_invocation(self) -> None:
        for _ in ["event", "response"]:
            self.handle_request()


class Invocation(http.server.BaseHTTPRequestHandler):
    server: Runtime

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("lambda-runtime-aws-request-id", "1")
        self.send_header("lambda-runtime-deadline-ms", str(time.time_ns() // 1_000_000 + AMPLE_MS))
        self.end_headers()
        self.wfile.write(json.dumps(EVENT).encode())

    def do_POST(self) -> None:
        self.server.responses.put(json.loads(self.rfile.read(int(self.headers["content-length"]))))
        self.send_response(202)
        self.end_headers()

    def log_message(self, format: str, *arguments: object) -> None:
        pass


def the_example_stores_a_result_for_each_job(sdk: Sdk) -> None:
    language = sdk.name.partition(".")[0]
    program, *arguments = {
        "python": [sys.executable, "-c", PYTHON, str(SDK / "python/examples/lambda_worker.py")],
        "typescript": ["node", "--eval", NODE, str(SDK / "typescript/dist/examples/lambda-worker.js")],
        "rust": [str(sdk.cluster.programs / "carnax-lambda-worker")],
    }[language]
    sdk.frontend.call("PUT", "/v1/topics/results", {"partitions": 1})
    sdk.add("succeed", count=20, text=language)
    function = Process(sdk.name, pathlib.Path(program), sdk.cluster.folder)
    sdk.workers.append(function)
    with function_url(sdk), Runtime() as runtime:
        function.arguments = arguments
        function.settings = sdk.settings | credentials("KEY") | {
            "CARNAX_QUEUE": sdk.name,
            "AWS_LAMBDA_RUNTIME_API": f"127.0.0.1:{runtime.server_port}",
            "AWS_LAMBDA_FUNCTION_NAME": "worker",
            "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": "128",
            "AWS_LAMBDA_FUNCTION_VERSION": "1",
        }
        function.start()
        if language == "rust":
            assert wait_for("the response", lambda: function.running() and not runtime.responses.empty())
            assert runtime.responses.get() == {"batchItemFailures": []}
        else:
            function.wait()
    records = sdk.frontend.call("GET", "/v1/topics/results/partitions/0/records?encoding=json")["records"]
    assert [record["value"]["text"] for record in records].count(language) == 20 and sdk.has(acknowledged=20)
