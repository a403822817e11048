"""Builds images from programs of this machine, with the user and paths of infra/docker, but BusyBox instead of Debian."""

import hashlib
import json
import pathlib
import tempfile

from shell import run

REGISTRY = "registry.invalid"
SERVERS = ("carnax-frontend", "carnax-metadata-node")
SANDBOX = "localhost/sandbox:1"


def load_programs(programs: pathlib.Path, tag: str) -> None:
    load(f"{REGISTRY}/carnax:{tag}", ["/usr/local/bin/carnax"], "".join(installation(programs / name) for name in ("carnax", *SERVERS)))


def installation(program: pathlib.Path) -> str:
    return f"""
        mkdir -p usr/local/bin
        strip -o usr/local/bin/{program.name} {program}
        cp --parents --dereference $(ldd {program} | grep -o '/[^ ]*') /etc/ssl/certs/ca-certificates.crt .
    """


def load(name: str, entrypoint: list[str], files: str = "") -> None:
    """`files` is a script that fills the root folder."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = pathlib.Path(temporary)
        run(f"""
            mkdir -p {folder}/files/bin && cd {folder}/files
            cp "$BUSYBOX" bin/
            for program in sh sleep cat; do ln -s busybox bin/$program; done
            {files}
            tar -cf ../layer.tar .
        """)
        digest = hashlib.sha256((folder / "layer.tar").read_bytes()).hexdigest()
        configuration = {
            "os": "linux",
            "architecture": run("uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/'").strip(),
            "config": {"User": "890", "Entrypoint": entrypoint, "Env": ["PATH=/usr/local/bin:/bin", "AWS_EC2_METADATA_DISABLED=true"]},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        }
        (folder / "config.json").write_text(json.dumps(configuration))
        (folder / "manifest.json").write_text(json.dumps([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]))
        run(f"tar -cC {folder} manifest.json config.json layer.tar | ctr --namespace k8s.io images import -")
