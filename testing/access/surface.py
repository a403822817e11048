"""Reads the routes and calls of the product from its own tables. `root` is the folder of its sources."""

import json
import pathlib
import re

CALL_FOLDERS = ["crates/core/src", "crates/rpc/src", "crates/platform/src", "metadata-node/src", "metadata-node/raft/src"]


def frontend_routes(root: pathlib.Path) -> set[str]:
    """Each is a method and a path. Other tests check that both pages are current; only the second has the APIs of other products."""
    paths = json.loads((root / "docs/reference/openapi.json").read_text())["paths"]
    described = {f"{method.upper()} {path}" for path, methods in paths.items() for method in methods}
    listed = set(re.findall(r"`([A-Z]+ /\S*)`", (root / "docs/reference/permissions.md").read_text()))
    assert described < listed, f"the page of permissions lacks {described - listed}"
    return listed


def aliases(root: pathlib.Path) -> dict[str, str]:
    """The route behind each further path: dry runs have a prefix, and the registry is also served without its own."""
    table = (root / "frontend/http/src/routes.rs").read_text()
    dry_runs = [(method.upper(), path) for method, path in re.findall(r'(\w+) "(/\S*)" [^;]*dry_run: true', table)]
    assert dry_runs, "the table of routes has no dry runs"

    found = {f"{method} /dry-run{path}": f"{method} {path}" for method, path in dry_runs}
    return found | {route.replace("/registry", ""): route for route in frontend_routes(root) if re.search(" /registry/.", route)}


def node_routes(root: pathlib.Path) -> set[str]:
    source = (root / "metadata-node/src/http.rs").read_text()
    routes = re.findall(r'\.route\("(\S+)", (\w+)\(', source)
    assert len(routes) == source.count(".route("), "a route of the node has an unknown form"
    return {f"{method.upper()} {path}" for path, method in routes}


def calls(root: pathlib.Path) -> set[str]:
    """The names on the wire, from the macros `calls!` and from the calls that are defined by hand."""
    names = set()
    for path in (path for folder in CALL_FOLDERS for path in (root / folder).rglob("*.rs") if "tests" not in path.relative_to(root).as_posix()):
        source = re.sub(r"//.*", "", path.read_text().partition("#[cfg(test)]\nmod tests {")[0])
        prefix = "".join(re.findall(r'const NAME: &\'static str = concat!\("(\w+)"', source))
        for table in re.findall(r"calls! \{(.*?)\}", re.sub(r"macro_rules! calls", "", source), re.DOTALL):
            rows = re.findall(r"(\w+)(?:\(.*\))? =>", table)
            assert len(rows) == table.count(";"), f"a call in {path} has an unknown form"
            names |= {prefix + row for row in rows}

        by_hand = re.findall(r'const NAME: &\'static str = "(\w+)";\s+const CALLERS', source)
        assert len(by_hand) == len(re.findall(r"^impl [\w:]*Call for", source, re.MULTILINE)), f"a call in {path} has an unknown form"
        names |= set(by_hand)
    return names
