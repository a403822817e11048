#!/usr/bin/env bash
# Lints Python, the JavaScript of the console, and shell scripts: `.ci/lint.sh [python] [javascript] [shell]`, all by default.
# The files in .ci/unlinted.txt are older than these checks. Add none.
set -euo pipefail
# shellcheck source=.ci/shared.sh
source "$(dirname "${BASH_SOURCE[0]}")/shared.sh"

files() {
  git ls-files --cached --others --exclude-standard "$@" | { grep --invert-match --line-regexp --fixed-strings --file .ci/unlinted.txt || true; }
}

# The scripts of a folder import each other, and testing/harness.
lint_python() {
  has ruff mypy || { left_out "the linters of Python (there is no ruff or mypy)"; return; }
  local -A programs=()
  local file folder sources others
  while read -r file; do
    folder=$(dirname "$file")
    while [[ -f $folder/__init__.py ]]; do folder=$(dirname "$folder"); done
    programs[$folder]+=" $file"
  done < <(files '*.py')
  for folder in "${!programs[@]}"; do
    read -ra sources <<<"${programs[$folder]}"
    echo "ruff and mypy: $folder"
    ruff check --quiet --no-cache --config .ci/ruff.toml --config "src = ['$folder']" "${sources[@]}"
    # As in testing/serverless/run.sh.
    others=
    [[ $folder != testing/serverless ]] || others=testing/sdks:testing/faults
    [[ $folder != testing/access ]] || others=testing/identity
    [[ $folder != testing/deployments ]] || others=infra/deploy
    [[ $folder != testing/shapes ]] || others=testing/tables
    [[ $folder != testing/truth ]] || others=testing/serverless:testing/faults
    MYPYPATH=$others mypy --config-file .ci/mypy.ini --cache-dir "$target/mypy" "${sources[@]}"
  done
}

# Works on a copy, in which the older files are marked: tsc also reports errors in imported files.
lint_javascript() {
  has npm || { left_out "the linters of the console (there is no npm)"; return; }
  local assets=frontend/src/console/assets copy=$target/ci-console sources
  mapfile -t sources < <(files "$assets/*.js" | sed "s|^$assets/||")
  echo "eslint and tsc: ${#sources[@]} files of the console"
  ((${#sources[@]})) || return 0
  install_typescript_tools
  rm -rf "$copy"
  mkdir -p "$copy"
  cp -R "$assets/." .ci/eslint.config.mjs "$copy"
  ln --symbolic "$PWD/sdk/typescript/node_modules" "$copy/"
  sed -n "s|^$assets/|$copy/|p" .ci/unlinted.txt | xargs --delimiter '\n' sed --in-place '1i // @ts-nocheck'
  cd "$copy"
  node_modules/.bin/eslint --max-warnings 0 "${sources[@]}"
  node_modules/.bin/tsc --allowJs --checkJs --strict --noEmit --skipLibCheck --target es2022 --module preserve --typeRoots none "${sources[@]}"
}

# infra/check.sh checks its own folder.
lint_shell() {
  has shellcheck || { left_out "the linter of shell scripts (there is no shellcheck)"; return; }
  files '*.sh' .ci/run ':!infra' | xargs shellcheck --external-sources
  echo "shellcheck: no findings"
}

(($#)) || set -- python javascript shell
for language; do
  ("lint_$language")
done
