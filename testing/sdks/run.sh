#!/usr/bin/env bash
# Checks the Python package, and runs the scenarios of all SDKs:
# `testing/sdks/run.sh [package] [python] [streams] [short] [lambda] [gateways] [behavior] [released] [previous]`, all by default.
# The parts `long`, `long-behavior` and `sdks-0.5` take minutes. `released` uses the servers of version 0.3, and `previous` those of the newest release.
# Needs .ci/install.sh, `.ci/run build` and the build of .ci/typescript.sh.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../.ci/shared.sh"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# install_client NAME SOURCE...: a Python environment outside the checkout, with only these packages.
install_client() {
  python3 -m venv --without-pip "$scratch/$1"
  uv pip install --quiet --python "$scratch/$1/bin/python" "${@:2}"
}

# Follows the tutorial with each kind of installation. The git URL has the last commit.
check_package() {
  local name
  install_client git "git+file://$PWD@$(git rev-parse HEAD)#subdirectory=sdk/python"
  for name in wheel git; do
    PATH=$scratch/$name/bin:$PATH python3 testing/tutorials/main.py "$programs" docs/tutorials/job-queue.md
  done
}

# With an installed package, in which pytest must find the fixtures.
check_python() {
  CARNAX_BIN_DIR=$programs python3 -m unittest discover --start-directory sdk/python/tests
  PATH=$scratch/wheel/bin:$PATH python3 testing/tutorials/main.py "$programs" docs/log/one-key.md
  install_client pytest "$scratch"/*.whl pytest==9.2.0
  # A selection among the suites does not apply to these tests.
  PYTEST_ADDOPTS="" PATH=$programs:$PATH "$scratch/pytest/bin/pytest" --quiet -p no:cacheprovider sdk/python/examples
}

check_streams() {
  has chromedriver || { left_out "the streams of Python in a browser (there is no chromedriver)"; return; }
  "$scratch/wheel/bin/python" testing/sdks/streams.py "$programs"
}

scenarios() {
  "$scratch/wheel/bin/python" testing/sdks/main.py "$1" "$2" "$programs/examples/scenario-driver"
}

scenarios_with_aws() {
  local wheels=("$scratch"/*.whl)
  install_client aws "${wheels[0]}[aws]"
  "$scratch/aws/bin/python" testing/sdks/main.py "$1" "$programs" "$programs/examples/scenario-driver"
}

# behavior OPTION...
behavior() {
  local wheels=("$scratch"/*.whl)
  [[ -d $scratch/behavior ]] || install_client behavior "${wheels[0]}[aws]" cryptography==51.0.1
  "$scratch/behavior/bin/python" testing/sdks/behavior.py "$programs" "$programs/examples/scenario-driver" "$@"
}

# The scenarios must find the faults that the clients of version 0.5 are known to have.
check_old_clients() {
  local old=$scratch/0.5 commit=2e987da faults='each_page|token_may_fail|no_outcome|certificate|gateway_asks|idle_followers|has_moved|its_key'
  has_history "$commit" || { offline "the clients of version 0.5 (this clone lacks the commit: git fetch --unshallow)"; return; }
  extract "$commit" "$old" sdk/python sdk/typescript/{src,package.json,tsconfig.json}
  mkdir "$old/sdk/typescript/test"
  cp sdk/typescript/test/{driver,calls}.ts "$old/sdk/typescript/test"
  ln --symbolic "$PWD/sdk/typescript/node_modules" "$old/sdk/typescript/"
  sdk/typescript/node_modules/.bin/tsc --project "$old/sdk/typescript" --noCheck
  PYTHONPATH=$old/sdk/python/src:$PYTHONPATH behavior --must-fail --only python --only typescript \
    --typescript "$old/sdk/typescript/dist" --scenarios "$faults"
}

# Signatures and Lambda handlers, and then the packages without the libraries of AWS.
check_lambda() {
  local driver=$programs/examples/scenario-driver
  scenarios_with_aws lambda
  cp -R sdk/typescript/{dist,package.json} "$scratch"
  "$scratch/wheel/bin/python" testing/sdks/main.py without-aws "$programs" "$driver" --only python --only typescript --typescript "$scratch/dist"
}

# on_release LIST COMMIT
on_release() {
  local servers
  servers=$(testing/released/servers.sh "$2")
  [[ -z $servers ]] || scenarios "$1" "$servers"
}

has uv node || { left_out "the scenarios of the SDKs (there is no uv or Node.js)"; exit; }
uv build --quiet --wheel --out-dir "$scratch" sdk/python
install_client wheel "$scratch"/*.whl
(($#)) || set -- package python streams short lambda gateways behavior released previous
for part; do
  case $part in
    package) check_package ;;
    python) check_python ;;
    streams) check_streams ;;
    lambda) check_lambda ;;
    gateways) scenarios_with_aws gateways ;;
    behavior) behavior ;;
    long-behavior) behavior --long --seed 2 ;;
    sdks-0.5) check_old_clients ;;
    released) on_release released 2b60981 ;;
    previous) on_release short "${RELEASES[-1]}" ;;
    *) scenarios "$part" "$programs" ;;
  esac
done
