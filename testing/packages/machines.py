#!/usr/bin/env python3
"""Installs a Debian package on clean machines, starts a cluster with systemd, and stops servers under load.

    testing/packages/machines.sh target/dist/carnax_*.deb

The machines are containers of systemd-nspawn in their own network namespaces, on a bridge that nothing else is connected to. The test
runs the commands of docs/operate/deployment.md, with nsenter in place of SSH. It needs root, and the programs debootstrap, ip, openssl,
systemd-nspawn and weed (SeaweedFS), which must not be installed below /tmp.
"""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import time

from harness import terminal
from harness.page import block

NODES = ["node-1", "node-2", "node-3"]
FRONTENDS = ["frontend-1", "frontend-2"]
# The last two are the S3 server and the machine of the user.
HOSTS = {name: f"10.90.0.{number}" for number, name in enumerate([*NODES, *FRONTENDS, "s3", "client"], 1)}
DEBIAN_PACKAGES = "ca-certificates,systemd"
RECORDS = 20_000
RECORDS_PER_SECOND = 1_000
WAIT_SECONDS = 90
S3_KEYS = {"accessKey": "dev", "secretKey": "devsecret"}
S3_ENDPOINT = "http://s3:8333"
INSTALL_SECONDS = 600
# The variables `first_HOST` have the first process of each machine.
WITHOUT_SSH = """
carnax-configure-cluster() { usr/bin/carnax-configure-cluster "$@"; }
scp() { local to=${*: -1}; to=${to#root@}; cp "${@:1:$#-1}" "../${to%:}/disk/root/"; }
ssh() {
  local first=first_${1#root@}; first=${first//-/_}
  nsenter --all --target "${!first}" env -i PATH=/usr/sbin:/usr/bin sh -c "cd /root && ${*:2}"
}
"""


def run(*command, **options):
    return subprocess.run([str(part) for part in command], check=True, text=True, **options)


def wait_for(what, condition):
    end = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < end:
        if result := condition():
            return result
        time.sleep(0.2)
    raise AssertionError(f"{what}: not within {WAIT_SECONDS} s")


class Network:
    """A network namespace for each host, and one with the bridge between them."""

    def __init__(self, cleanup):
        self.prefix = f"carnax-{os.getpid()}"
        self.add(cleanup, "bridge")
        self.ip("bridge", "link", "add", "bridge", "type", "bridge")
        self.ip("bridge", "link", "set", "bridge", "up")
        for name, address in HOSTS.items():
            self.add(cleanup, name)
            self.ip(name, "link", "add", "eth0", "type", "veth", "peer", "name", name, "netns", self.namespace("bridge"))
            self.ip("bridge", "link", "set", name, "master", "bridge", "up")
            self.ip(name, "address", "add", f"{address}/24", "dev", "eth0")
            for interface in ["lo", "eth0"]:
                self.ip(name, "link", "set", interface, "up")

    def namespace(self, host):
        return f"{self.prefix}-{host}"

    def add(self, cleanup, host):
        run("ip", "netns", "add", self.namespace(host))
        cleanup.callback(run, "ip", "netns", "delete", self.namespace(host))

    def ip(self, host, *arguments):
        run("ip", "-netns", self.namespace(host), *arguments)

    def on(self, host, *command):
        return ["ip", "netns", "exec", self.namespace(host), *command]


class Machine:
    """A disk that starts as a copy of a system, and a container that boots from it."""

    def __init__(self, name, system, network, folder, cleanup):
        self.name, self.network, self.folder, self.container = name, network, folder, None
        self.disk, changes, scratch = [folder / name / part for part in ["disk", "changes", "scratch"]]
        for part in [self.disk, changes, scratch]:
            part.mkdir(parents=True)
        layers = f"lowerdir={folder}/{system},upperdir={changes},workdir={scratch}"
        run("mount", "-t", "overlay", "overlay", "-o", layers, self.disk)
        cleanup.callback(run, "umount", self.disk)
        cleanup.callback(self.power_off)

    def boot(self):
        namespace = f"--network-namespace-path=/run/netns/{self.network.namespace(self.name)}"
        options = ["--quiet", "--boot", "--console=pipe", "--register=no", "--keep-unit", "--resolv-conf=off", namespace]
        command = ["systemd-nspawn", *options, f"--machine={self.name}", f"--directory={self.disk}"]
        with open(self.folder / f"{self.name}.log", "a") as log:
            self.container = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_for(f"start of {self.name}", lambda: self.ask("systemctl", "is-system-running") in ["running", "degraded"])

    def inside(self, *command):
        """A command in the container, whose first process is the only child of `systemd-nspawn`."""
        assert self.container.poll() is None, f"{self.name} stopped: see {self.folder}"
        children = self.children()
        return ["nsenter", "--all", "--target", children[0], *command] if children else ["false"]

    def children(self):
        return pathlib.Path(f"/proc/{self.container.pid}/task/{self.container.pid}/children").read_text().split()

    def run(self, *command):
        run(*self.inside(*command))

    def ask(self, *command):
        return subprocess.run(self.inside(*command), check=False, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True).stdout.strip()

    def power_off(self):
        """Ends all processes at once: the first one takes the others with it, but would outlive `systemd-nspawn`."""
        if self.container is not None and self.container.poll() is None:
            for child in self.children():
                os.kill(int(child), signal.SIGKILL)
            self.container.kill()
        if self.container is not None:
            self.container.wait()


class Cluster:
    """Three metadata nodes and two frontends, installed and configured like the machines of a user."""

    def __init__(self, package, folder, cleanup):
        self.folder, self.network = folder, Network(cleanup)
        install(package, folder)
        self.start_object_store(cleanup)
        self.machines = {name: Machine(name, "clean", self.network, folder, cleanup) for name in [*NODES, *FRONTENDS]}
        for machine in self.machines.values():
            machine.boot()
        self.set_up()

    def start_object_store(self, cleanup):
        data, settings, address = self.folder / "s3", self.folder / "s3.json", HOSTS["s3"]
        data.mkdir()
        actions = ["Admin", "Read", "List", "Tagging", "Write"]
        settings.write_text(json.dumps({"identities": [{"name": "dev", "credentials": [S3_KEYS], "actions": actions}]}))
        options = [f"-ip={address}", f"-dir={data}", "-volume.max=100", "-master.volumeSizeLimitMB=64", "-filer", "-s3", f"-s3.config={settings}"]
        # The parts of SeaweedFS find each other by sockets in /tmp, also those of other servers on this machine.
        own_sockets = ["sh", "-c", 'mount -t tmpfs tmpfs /tmp && exec "$@"', "sh"]
        with open(self.folder / "s3.log", "w") as log:
            server = subprocess.Popen(self.network.on("s3", *own_sockets, "weed", "server", *options), stdout=log, stderr=log)
        cleanup.callback(server.wait)
        cleanup.callback(server.kill)
        shell = self.network.on("s3", *own_sockets, "weed", "shell", f"-master={address}:9333")

        def create_bucket():
            # The shell fails while the server starts.
            for command in ["s3.bucket.create -name carnax\n", "s3.bucket.list\n"]:
                answer = subprocess.run(shell, input=command, check=False, capture_output=True, text=True)
            return answer.returncode == 0 and "carnax" in answer.stdout

        wait_for("bucket", create_bucket)

    def set_up(self):
        """Runs the commands of the manual in the root folder of the user's system."""
        code = block("operate/deployment.md#Your own machines", {"https://s3.example.com": S3_ENDPOINT})
        processes = {f"first_{name.replace('-', '_')}": machine.children()[0] for name, machine in self.machines.items()}
        terminal.run_block(WITHOUT_SSH + code, self.folder / "system", {"PATH": os.environ["PATH"], **processes}, INSTALL_SECONDS)

    def carnax(self, *arguments):
        """A command of the user."""
        endpoints = ",".join(f"https://{name}:8080" for name in FRONTENDS)
        settings = [f"CARNAX_ENDPOINT={endpoints}", "CARNAX_CA_FILE=/prod/ca.pem", "CARNAX_TOKEN_FILE=/prod/admin-token"]
        return self.network.on("client", "chroot", self.folder / "system", "env", *settings, "carnax", *arguments)

    def status(self):
        command = self.carnax("cluster", "status", "--output", "json")
        answer = subprocess.run(command, check=False, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        return json.loads(answer.stdout) if answer.returncode == 0 else {"healthy": False}

    def wait_until_healthy(self):
        def is_healthy():
            status = self.status()
            return status["healthy"] and len(status["metadata"]["nodes"]) == len(NODES)

        wait_for("healthy cluster", is_healthy)

    def save_journals(self):
        for name, machine in self.machines.items():
            if machine.container is not None and machine.container.poll() is None:
                (self.folder / f"{name}.journal").write_text(machine.ask("journalctl", "--no-pager"))


def install(package, folder):
    """Makes a clean Debian system, and a copy with the package for the user. Also checks the units."""
    base, clean, system = folder.parent / "debian", folder / "clean", folder / "system"
    if not base.exists():
        mirror = os.environ.get("DEBIAN_MIRROR", "http://deb.debian.org/debian")
        new = base.with_name("debian.new")
        shutil.rmtree(new, ignore_errors=True)
        run("debootstrap", "--variant=minbase", f"--include={DEBIAN_PACKAGES}", "bookworm", new, mirror, stdout=subprocess.DEVNULL)
        new.rename(base)
    run("cp", "--archive", base, clean)
    with open(clean / "etc/hosts", "a") as hosts:
        hosts.writelines(f"{address} {name}\n" for name, address in HOSTS.items())
    run("cp", "--archive", clean, system)
    shutil.copy(package, system)
    run("chroot", system, "dpkg", "--install", f"/{package.name}")
    units = [f"/usr/lib/systemd/system/carnax-{server}.service" for server in ["metadata-node", "frontend", "standby"]]
    run("chroot", system, "systemd-analyze", "verify", *units)


def use_packaged_settings(cluster, cleanup):
    """Without any configuration, the package has a server for this machine."""
    machine = Machine("client", "system", cluster.network, cluster.folder, cleanup)
    machine.boot()
    machine.run("systemctl", "start", "carnax-metadata-node", "carnax-frontend")
    wait_for("server on one machine", lambda: "append and fetch: a record was stored" in machine.ask("carnax", "doctor"))
    machine.power_off()


def stop_servers_under_load(cluster):
    """Writes numbers while the metadata leader fails and a frontend restarts. All of them must be there once."""
    run(*cluster.carnax("topic", "create", "numbers", "--partitions", "4"))
    producer = subprocess.Popen(map(str, cluster.carnax("produce", "numbers")), stdin=subprocess.PIPE, text=True)
    leader = None
    for number in range(RECORDS):
        producer.stdin.write(f"{number}\n")
        if number % (RECORDS_PER_SECOND // 10) == 0:
            producer.stdin.flush()
            time.sleep(0.1)
        if number == RECORDS // 4:
            status = cluster.status()["metadata"]
            leader = next(node["address"].split(":")[0] for node in status["nodes"] if node["node"] == status["leader"])
            print(f"power off: {leader}, the metadata leader")
            cluster.machines[leader].power_off()
        elif number == RECORDS // 2:
            print(f"power on: {leader}")
            cluster.machines[leader].boot()
        elif number == RECORDS * 3 // 4:
            print("restart: frontend-1")
            cluster.machines["frontend-1"].run("systemctl", "restart", "carnax-frontend")
    producer.stdin.close()
    assert producer.wait(WAIT_SECONDS) == 0, "not all records were acknowledged"
    found = run(*cluster.carnax("consume", "numbers"), stdout=subprocess.PIPE).stdout.split()
    assert sorted(map(int, found)) == list(range(RECORDS)), f"{RECORDS} records were written, {len(found)} read, {len(set(found))} different"
    print(f"{RECORDS} records were written, and each one was read once")
    cluster.wait_until_healthy()


def pause_frontend(machine):
    """The watchdog of systemd restarts it."""
    # The containers share their control groups, so that of the unit also has the other frontend, which cannot be signalled from here.
    machine.run("systemctl", "kill", "--kill-whom=main", "--signal=STOP", "carnax-frontend")
    wait_for("restart of a paused frontend", lambda: machine.ask("systemctl", "show", "--value", "--property=NRestarts", "carnax-frontend") == "1")


def start_standby(machine):
    """The follower copies the cluster to another prefix of the bucket."""
    stores = {"CARNAX_OBJECT_STORE": "s3://carnax/standby", "CARNAX_PRIMARY": "s3://carnax/prod", "CARNAX_S3_PATH_STYLE": "true"}
    keys = {"AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": S3_KEYS["accessKey"], "AWS_SECRET_ACCESS_KEY": S3_KEYS["secretKey"]}
    with open(machine.disk / "etc/carnax/standby.env", "a") as settings:
        settings.writelines(f"{name}={value}\n" for name, value in {**stores, **keys, "AWS_ENDPOINT_URL_S3": S3_ENDPOINT}.items())

    start, status = block("operate/deployment.md#Standby follower").splitlines()
    machine.run("sh", "-c", start)
    wait_for("first copy of the standby", lambda: "everything up to" in machine.ask("sh", "-c", status))


def remove_package(machine):
    """The servers stop, and the data stays."""
    machine.run("dpkg", "--purge", "carnax")
    assert machine.ask("pgrep", "--list-name", "carnax") == "", "a server runs without its package"
    machine.run("test", "-d", "/var/lib/carnax/metadata")


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("package", type=pathlib.Path)
    target = pathlib.Path(__file__).resolve().parents[2] / "target/machines"
    arguments.add_argument("--folder", type=pathlib.Path, default=target, help="for the disks of the machines; not below /tmp")
    arguments = arguments.parse_args()
    package = arguments.package.resolve()
    assert not arguments.folder.resolve().is_relative_to("/tmp"), f"{arguments.folder} is below /tmp, which the object store cannot see"
    arguments.folder.mkdir(parents=True, exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(prefix="run-", dir=arguments.folder.resolve()))
    with contextlib.ExitStack() as cleanup:
        cluster = Cluster(package, folder, cleanup)
        try:
            use_packaged_settings(cluster, cleanup)
            cluster.wait_until_healthy()
            run(*cluster.carnax("doctor"))
            stop_servers_under_load(cluster)
            pause_frontend(cluster.machines["frontend-1"])
            start_standby(cluster.machines["frontend-2"])
            remove_package(cluster.machines["node-3"])
        except BaseException:
            cluster.save_journals()
            print(f"The logs are in {folder}.")
            raise
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
