#!/usr/bin/env bash
# Builds the manual as a searchable site in target/site/book, and checks its links and anchors, except those to other sites.
# Needs mdbook 0.5 and lychee. The lists in docs/README.md are the table of contents, so add new pages there.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
site=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")/site

# Pages outside docs/ that the manual links to. The site has the layout of the repository, so the same links work in both.
OTHER_PAGES=(CHANGELOG.md sdk/README.md sdk/python/README.md sdk/typescript/README.md cli/samples/README.md testing/fuzz/README.md)

# entries INDENT PAGE...: lists the pages under their titles.
entries() {
  local page
  for page in "${@:2}"; do
    echo "$1- [$(sed -n '1s/^# //p' "$page")]($page)"
  done
}

contents() {
  printf '# Summary\n\n[Carnax](README.md)\n[Contents](docs/README.md)\n\n'
  sed -n -e 's/^## \(.*\)/\n# \1\n/p' -e '/^ *- \[/s|](|](docs/|p' docs/README.md
  # The index of the design pages is the last entry above.
  entries '  ' docs/dev/design/[[:lower:]]*.md
  printf '\n# Other pages\n\n'
  entries '' "${OTHER_PAGES[@]}"
}

rm -rf "$site"
mkdir -p "$site/src"
cp --recursive --parents README.md docs "${OTHER_PAGES[@]}" "$site/src"
mv "$site"/src/docs/{book.toml,site.css} "$site"
contents >"$site/src/SUMMARY.md"

mdbook build "$site"
lychee --offline --include-fragments --no-progress --root-dir "$site/book" --index-files index.html "$site/book"
