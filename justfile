# `just` lists the recipes.

_default:
    @just --list

# Runs the checks of CI; changes nothing.
check:
    .ci/run

# Formats the code, applies clippy's suggestions and updates the generated tables in docs/ and the listing of the API; changes files.
fix:
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all
    UPDATE_DOCS=1 cargo test --quiet --lib --bins -p carnax-tidy -p carnax-metadata-node -p carnax-frontend -p carnax-lambda -p carnax-cli _current
    python3 -B testing/api/check.py --update

# Starts a metadata node and a frontend in one process, with the folder data/.
dev:
    cargo run --release --bin carnax -- dev --dir data --listen 127.0.0.1:8080

# Measures appends and fetches of the server that `just dev` started.
bench *ARGS:
    cargo run --release --bin carnax -- bench {{ARGS}}

# Runs acceptance scenarios at full size: `just prove --input flights.ndjson.gz` (docs/dev/tests.md).
prove *ARGS:
    cargo run --release -p carnax-acceptance -- {{ARGS}}

# Runs random seeds of the simulation for this time (docs/dev/tests.md).
simulate SECONDS="600":
    cargo run --release -p carnax-simulation -- --count 1000000 --seconds {{SECONDS}} --jobs 2 --all

# Fuzzes each decoder for this time (testing/fuzz/README.md).
fuzz SECONDS="60":
    testing/fuzz/run.sh {{SECONDS}}
