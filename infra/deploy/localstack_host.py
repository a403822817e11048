"""Installs and starts LocalStack without Docker, with the files of localstack-tests/python. Run as a script, it only installs."""

import fcntl
import os
import shutil
import sys
from pathlib import Path

from background import Background
from commands import ROOT, TARGET, Failure, run, step

SOURCES = ROOT / "localstack-tests/python"
CACHE = Path(os.environ.get("CARNAX_LOCALSTACK_CACHE", TARGET / "localstack")).resolve()
PYTHON = CACHE / "python/bin/python"
# LocalStack finds the executor of functions through the entry point of a distribution.
EXECUTOR = {
    "METADATA": "Metadata-Version: 2.1\nName: carnax-lambda-executor\nVersion: 1\n",
    "entry_points.txt": "[localstack.lambda.runtime_executor]\nprocess = carnax_lambda_executor:ProcessExecutorPlugin\n",
}


def install() -> None:
    """The file `installed` is written last, and contains what was installed."""
    environment, requirements = PYTHON.parents[1], SOURCES / "requirements.lock"
    installed, contents = environment / "installed", f"{requirements.read_text()}{EXECUTOR}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if installed.exists() and installed.read_text() == contents:
            return
        python = find_python()
        step(f"installing LocalStack in {CACHE}, which takes a minute or two")
        shutil.rmtree(environment, ignore_errors=True)
        # uv needs a tenth of the time. Only a small part of the modules is ever imported, so neither compiles them.
        if shutil.which("uv"):
            run(python, "-m", "venv", "--without-pip", environment)
            run("uv", "pip", "install", "--quiet", "--no-deps", "--python", PYTHON, "-r", requirements)
        else:
            run(python, "-m", "venv", environment)
            run(PYTHON, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", "-r", requirements)
        distribution = environment / "lib/python3.13/site-packages/carnax_lambda_executor-1.dist-info"
        distribution.mkdir()
        for name, text in EXECUTOR.items():
            (distribution / name).write_text(text)
        installed.write_text(contents)


def find_python() -> str | Path:
    """Each candidate is run, because pyenv creates commands for versions that are not active."""
    pyenv = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"))
    candidates: list[str | Path] = ["python3.13", *pyenv.glob("versions/*/bin/python3.13")]
    for python in candidates:
        try:
            run(python, "--version")
        except (Failure, OSError):
            continue
        return python
    raise Failure("Python 3.13 not found, which LocalStack needs: install it as `python3.13` or with pyenv, or set LOCALSTACK_ENDPOINT")


def start(process: Background, port: int, api_port: int, function: str) -> None:
    process.remove()
    for name in ("files", "temporary"):
        (process.folder / name).mkdir(parents=True)
    environment = {
        # The path has `node` for workers in JavaScript.
        "PATH": f"{PYTHON.parent}:{os.environ['PATH']}",
        "LANG": "C.UTF-8",
        "HOME": str(process.folder),
        "TMPDIR": str(process.folder / "temporary"),
        "FILESYSTEM_ROOT": str(process.folder / "files"),
        # LocalStack ignores a plain IPv4 address, and would listen on all addresses.
        "GATEWAY_LISTEN": f"[::ffff:127.0.0.1]:{port},[::ffff:127.0.0.1]:{api_port}",
        "LOCALSTACK_HOST": f"localhost:{port}",
        # Otherwise LocalStack assumes in some containers that it runs in its own image, and writes to system folders.
        "OVERRIDE_IN_DOCKER": "0",
        "DISABLE_EVENTS": "1",
        "SKIP_SSL_CERT_DOWNLOAD": "1",
        "DNS_ADDRESS": "0",
        "AWS_EC2_METADATA_DISABLED": "true",
        "LAMBDA_RUNTIME_EXECUTOR": "process",
        "CARNAX_API_PORT": str(api_port),
        "CARNAX_API_FUNCTION": function,
    }
    process.start([PYTHON, SOURCES / "serve.py"], environment)


if __name__ == "__main__":
    try:
        install()
    except Failure as failure:
        sys.exit(str(failure))
