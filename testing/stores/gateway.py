"""An nginx with TLS and its default limit of 1 MiB for bodies, in front of a store."""

import contextlib
import pathlib
import subprocess
from collections.abc import Iterator

from harness.ports import free_port
from harness.process import Process
from harness.waiting import wait_for
from s3_server import S3Server

GATEWAY = """
daemon off; master_process off; pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    server {{
        listen 127.0.0.1:{port} ssl;
        ssl_certificate store.pem;
        ssl_certificate_key store.key;
        location / {{ proxy_pass {store}; proxy_http_version 1.1; proxy_set_header Host $http_host; }}
    }}
}}
"""


@contextlib.contextmanager
def tls_gateway(store: S3Server) -> Iterator[tuple[str, pathlib.Path]]:
    """Returns the endpoint and the authority of the gateway."""
    port = free_port()
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    authority = ["-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.pem"]
    server = ["-subj", "/CN=store", "-keyout", "store.key", "-out", "store.pem", "-CA", "ca.pem", "-CAkey", "ca.key"]
    server += ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    for options in [authority, server]:
        subprocess.run([*new, *options], cwd=store.folder, check=True, capture_output=True)

    (store.folder / "nginx.conf").write_text(GATEWAY.format(port=port, store=store.endpoint))
    gateway = Process("nginx", pathlib.Path("nginx"), store.folder)
    gateway.arguments = ["-p", str(store.folder), "-c", "nginx.conf", "-e", "stderr"]
    gateway.start()
    try:
        wait_for("start of nginx", lambda: gateway.running() and (store.folder / "nginx.pid").exists())
        yield f"https://127.0.0.1:{port}", store.folder / "ca.pem"
    finally:
        gateway.kill()
